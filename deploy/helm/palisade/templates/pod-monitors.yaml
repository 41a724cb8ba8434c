{{- if .Values.podMonitor.enabled }}
{{- $jobs := dict "node" "palisade" "worker" "palisade-worker" }}
{{- if .Values.gateway.enabled }}{{ $_ := set $jobs "gateway" "palisade-gateway" }}{{ end }}
{{- range $component, $job := $jobs }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "palisade.metadata" (list $ $component $.Values.podMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "palisade.selector" (list $ $component) | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      interval: {{ $.Values.podMonitor.interval }}
      relabelings:
        - { targetLabel: job, replacement: {{ $job }} }
        - { targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
{{- end }}
