{{- $values := .Values.prometheusRule }}
{{- if $values.enabled }}
{{- /* The file is a link to deploy/prometheus/alerts.yml, whose contents `helm package` copies. */}}
{{- $file := .Files.Get "files/alerts.yml" | replace "http://127.0.0.1:8645/runbooks" $values.runbookUrl | fromYaml }}
{{- range $group := required "files/alerts.yml has no rules; copy deploy/prometheus/alerts.yml there" $file.groups }}
{{- $rules := list }}
{{- range $group.rules }}
{{- if not .alert }}
{{- $rules = append $rules . }}
{{- else if not (has .alert $values.disabled) }}
{{- $rules = append $rules (mergeOverwrite . (dict "labels" $values.alertLabels)) }}
{{- end }}
{{- end }}
{{- $_ := set $group "rules" $rules }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "palisade.metadata" (list . "alerts" $values.labels) | nindent 2 }}
spec:
  {{- toYaml $file | nindent 2 }}
{{- end }}
