{{/* A template that takes a list expects the root context and a name, usually that of a component. */}}

{{- define "palisade.selector" -}}
app.kubernetes.io/name: palisade
app.kubernetes.io/instance: {{ (first .).Release.Name }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* An optional third item has further labels. No label can override those of the selector. */}}
{{- define "palisade.labels" -}}
{{- $selector := include "palisade.selector" (slice . 0 2) | fromYaml -}}
{{ merge $selector (index (append . dict) 2 | default dict) (first .).Values.commonLabels | toJson }}
{{- end }}

{{- define "palisade.metadata" -}}
name: {{ (first .).Release.Name }}-{{ index . 1 }}
namespace: {{ (first .).Release.Namespace }}
labels: {{ include "palisade.labels" . }}
{{- end }}

{{- define "palisade.serviceAccount" -}}
{{- $account := (get (first .).Values (last .)).serviceAccount -}}
{{ $account.name | default (ternary (printf "%s-%s" (first .).Release.Name (last .)) "default" $account.create) }}
{{- end }}

{{/* Continues a list that has other items. */}}
{{- define "palisade.items" -}}
{{- with . }}{{ toYaml . }}{{ end }}
{{- end }}

{{- define "palisade.podSecurity" -}}
runAsNonRoot: true
runAsUser: 10001
runAsGroup: 10001
fsGroup: 10001
fsGroupChangePolicy: OnRootMismatch
seccompProfile: { type: RuntimeDefault }
{{- end }}

{{/* What the specs of all pods have in common. */}}
{{- define "palisade.pod" -}}
{{- $values := get (first .).Values (last .) -}}
serviceAccountName: {{ include "palisade.serviceAccount" . }}
automountServiceAccountToken: false
# The variables for Services would begin with PALISADE_, as settings do.
enableServiceLinks: false
# The pause container becomes process 1, and reaps what a killed sandbox leaves.
shareProcessNamespace: true
securityContext: {{ mergeOverwrite (include "palisade.podSecurity" . | fromYaml) $values.podSecurityContext | toJson }}
imagePullSecrets: {{ toJson (first .).Values.images.pullSecrets }}
nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") $values.nodeSelector (dict "kubernetes.io/arch" "amd64") | toJson }}
tolerations: {{ toJson $values.tolerations }}
{{- end }}

{{/* The spec of node, broker or worker, without containers and volumes. The third item is the chart's own affinity. */}}
{{- define "palisade.workload" -}}
{{- $values := get (first .).Values (index . 1) -}}
{{ include "palisade.pod" (slice . 0 2) }}
{{- range $key := list "terminationGracePeriodSeconds" "priorityClassName" "runtimeClassName" "topologySpreadConstraints" "dnsConfig" "hostAliases" }}
{{- with get $values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- /* A merge would replace lists, and so drop the rules that keep models off the node's host. */}}
{{- $affinity := deepCopy $values.affinity }}
{{- range $kind, $own := fromYaml (last .) }}
{{- $rules := get $affinity $kind | default dict }}
{{- range $when, $terms := $own }}
{{- $_ := set $rules $when (concat $terms (get $rules $when | default list)) }}
{{- end }}
{{- $_ := set $affinity $kind $rules }}
{{- end }}
affinity: {{ toJson $affinity }}
initContainers: {{ toJson $values.extraInitContainers }}
{{- end }}

{{/* Takes a component's values, its port, and its paths for liveness and readiness. */}}
{{- define "palisade.probes" -}}
{{- range $probe, $path := dict "startupProbe" (index . 2) "livenessProbe" (index . 2) "readinessProbe" (index . 3) }}
{{- with get (first $) $probe }}
{{ $probe }}: {{ mergeOverwrite (dict "httpGet" (dict "path" $path "port" (index $ 1))) . | toJson }}
{{- end }}
{{- end }}
{{- end }}

{{/* The last item of the list is a key of `images`. */}}
{{- define "palisade.image" -}}
{{- $images := (first .).Values.images -}}
{{- $missing := printf "set images.%s; docs/operations/kubernetes.md says how to build it" (last .) -}}
image: {{ get $images (last .) | required $missing | quote }}
imagePullPolicy: {{ $images.pullPolicy }}
{{- end }}

{{/* The volumes `credentials` and `tmp`, and the extra ones. */}}
{{- define "palisade.volumes" -}}
- name: credentials
  secret:
    secretName: {{ (get (first .).Values (last .)).secret | default (printf "%s-%s" (first .).Release.Name (last .)) }}
    defaultMode: 0440
- name: tmp
  emptyDir: { medium: Memory, sizeLimit: 64Mi }
{{ include "palisade.items" (get (first .).Values (last .)).extraVolumes }}
{{- end }}

{{/* A container's security context. Takes the fields that differ from the defaults. */}}
{{- define "palisade.unprivileged" -}}
{{- $defaults := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
{{ mergeOverwrite $defaults . | toYaml }}
{{- end }}

{{/* Takes the values of a Service. */}}
{{- define "palisade.serviceType" -}}
type: {{ .type }}
{{- if ne .type "ClusterIP" }}
# Network policies, rate limits and bans need the real source address.
externalTrafficPolicy: Local
{{- end }}
{{- range $key, $value := pick . "loadBalancerClass" "loadBalancerSourceRanges" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* Each image has its own file, so that a new worker never starts with the profile of an old release. */}}
{{- define "palisade.seccompFile" -}}
{{ .Values.images.tools | sha256sum | trunc 16 }}.json
{{- end }}

{{- define "palisade.priorityClass" -}}
{{ .Release.Name }}-worker.{{ .Release.Namespace }}
{{- end }}

{{/* The command that runs a script of `files`. Kubernetes expands $(NAME) in it, and turns $$ into $. */}}
{{- define "palisade.script" -}}
{{- $script := (first .).Files.Get (print "files/" (last .)) | replace "$" "$$" -}}
{{ list "sh" "-c" $script (last .) | toYaml }}
{{- end }}

{{/* Avoids the hosts of workers, and prefers that of another component. */}}
{{- define "palisade.near" -}}
# With only the workers' rule, the scheduler retries this pod five minutes after it has evicted them.
podAntiAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    - topologyKey: kubernetes.io/hostname
      namespaceSelector: {}
      labelSelector:
        matchLabels: { palisade/separate-hosts: "true" }
podAffinity:
  preferredDuringSchedulingIgnoredDuringExecution:
    - weight: 100
      podAffinityTerm:
        topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels:
            {{- include "palisade.selector" . | nindent 12 }}
{{- end }}

{{/* Keeps workers off the hosts of nodes and brokers. */}}
{{- define "palisade.apart" -}}
{{- if .Values.worker.separateHosts -}}
podAntiAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    - topologyKey: kubernetes.io/hostname
      namespaceSelector: {}
      labelSelector:
        matchLabels: { app.kubernetes.io/name: palisade }
        matchExpressions:
          - { key: app.kubernetes.io/component, operator: In, values: [node, broker] }
{{- end }}
{{- end }}
