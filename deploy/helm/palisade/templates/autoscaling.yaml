{{- $scaling := .Values.worker.autoscaling }}
{{- if eq $scaling.mode "cpu" }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  {{- include "palisade.metadata" (list . "worker") | nindent 2 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: {{ .Release.Name }}-worker
  minReplicas: {{ $scaling.minReplicas }}
  maxReplicas: {{ $scaling.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target:
          type: Utilization
          averageUtilization: {{ $scaling.cpuPercent }}
{{- else if eq $scaling.mode "keda" }}
{{- $pod := printf "namespace=%q,pod=\"%s-node-0\"" .Release.Namespace .Release.Name }}
{{- $labels := $scaling.nodeLabels | default (ternary $pod "" .Values.node.enabled)
  | required "set worker.autoscaling.nodeLabels to the labels of your node's metrics" }}
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  {{- include "palisade.metadata" (list . "worker") | nindent 2 }}
spec:
  scaleTargetRef:
    name: {{ .Release.Name }}-worker
  minReplicaCount: {{ $scaling.minReplicas }}
  maxReplicaCount: {{ $scaling.maxReplicas }}
  triggers:
    - type: prometheus
      metadata:
        serverAddress: {{ required "set worker.autoscaling.prometheusUrl" $scaling.prometheusUrl | quote }}
        # Running seats count too. Otherwise a pool that just keeps up would be scaled down.
        query: >-
          sum(avg_over_time(palisade_pool_tickets_waiting{ {{- $labels -}} }[2m]))
          + sum(avg_over_time(palisade_pool_seats_running{ {{- $labels -}} }[2m]))
        threshold: {{ quote $scaling.seatsPerWorker }}
        # A node that is not scraped must not look idle.
        ignoreNullValues: "false"
{{- end }}
