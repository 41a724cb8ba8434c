{{- if .Values.gateway.enabled }}
{{- $gateway := list . "gateway" }}
{{- $values := .Values.gateway }}
{{- $spread := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "palisade.selector" $gateway | fromYaml))) }}
{{- $affinity := dict "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list $spread)) }}
{{- $ownApi := and .Values.node.enabled .Values.node.api.enabled | ternary (list (printf "http://%s-api.%s.svc:8645" .Release.Name .Release.Namespace)) list }}
{{- $api := $values.api | default $ownApi | join "," | required "set gateway.api to the URLs of nodes, or set node.api.enabled" }}
{{- if not $values.models }}{{ fail "set gateway.models to the listings or roots that callers may use" }}{{ end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "palisade.metadata" $gateway | nindent 2 }}
  annotations: {{ toJson $values.annotations }}
spec:
  replicas: {{ $values.replicas }}
  strategy:
    type: RollingUpdate
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  selector:
    matchLabels:
      {{- include "palisade.selector" $gateway | nindent 6 }}
  template:
    metadata:
      labels: {{ include "palisade.labels" (append $gateway $values.podLabels) }}
      annotations: {{ toJson $values.podAnnotations }}
    spec:
      {{- include "palisade.workload" (append $gateway (toYaml $affinity)) | nindent 6 }}
      containers:
        - name: gateway
          {{- include "palisade.image" (list . "tools") | nindent 10 }}
          command:
            {{- include "palisade.script" (list . "gateway.sh") | nindent 12 }}
          args:
            - --listen=0.0.0.0:8650
            - --allow-plain
            - --metrics=0.0.0.0:9615
            - {{ print "--api=" $api | quote }}
            - {{ $values.database | required "set gateway.database to the URL of a PostgreSQL database" | print "--database=" | quote }}
            - {{ $values.dailyLimit | required "set gateway.dailyLimit, such as 20PAL" | print "--daily-limit=" | quote }}
            {{- with $values.keep }}
            - {{ print "--keep=" . | quote }}
            {{- end }}
            {{- with $values.storeFalse }}
            - {{ print "--store-false=" . | quote }}
            {{- end }}
            {{- with $values.checkpoint }}
            - {{ print "--checkpoint=" . | quote }}
            {{- end }}
            {{- range $values.models }}
            - {{ print "--model=" . | quote }}
            {{- end }}
            {{- range $values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            # A replica keeps only what it can fetch again, such as the newest header that it trusts.
            - { name: XDG_STATE_HOME, value: /tmp/state }
            {{- include "palisade.items" $values.extraEnv | nindent 12 }}
          envFrom: {{ toJson $values.extraEnvFrom }}
          ports:
            - { name: http, containerPort: 8650 }
            - { name: metrics, containerPort: 9615 }
          {{- include "palisade.probes" (list $values "http" "/v2/health/live" "/v2/health/ready") | indent 10 }}
          # The Service needs a moment to stop sending new connections to a pod that ends.
          lifecycle:
            preStop: { exec: { command: [sleep, "5"] } }
          resources: {{ toJson $values.resources }}
          securityContext:
            {{- include "palisade.unprivileged" $values.containerSecurityContext | nindent 12 }}
          volumeMounts:
            - { name: credentials, mountPath: /credentials, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- include "palisade.items" $values.extraVolumeMounts | nindent 12 }}
        {{- include "palisade.items" $values.extraContainers | nindent 8 }}
      volumes:
        {{- include "palisade.volumes" $gateway | nindent 8 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "palisade.metadata" $gateway | nindent 2 }}
spec:
  selector:
    {{- include "palisade.selector" $gateway | nindent 4 }}
  ports:
    - { name: http, port: 8650, targetPort: http }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "palisade.metadata" $gateway | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "palisade.selector" $gateway | nindent 6 }}
{{- end }}
