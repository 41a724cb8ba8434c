{{- range $component := list "node" "broker" "worker" "gateway" }}
{{- $values := get $.Values $component }}
{{- if and $values.serviceAccount.create (dig "enabled" true $values) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "palisade.serviceAccount" (list $ $component) }}
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "palisade.labels" (list $ $component) }}
  annotations: {{ toJson $values.serviceAccount.annotations }}
automountServiceAccountToken: false
{{- end }}
{{- end }}
