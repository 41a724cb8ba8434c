{{- if .Values.node.enabled }}
{{- $node := list . "node" }}
{{- $config := dict
  "workers" (dict "broker" (printf "%s-broker:4222" .Release.Name) "credentials" "/credentials/node.pem")
  "metrics" (dict "listen" "0.0.0.0:9464" "allow_plain" true)
  "net" (dict "listen" (list "/ip4/0.0.0.0/udp/8640/quic-v1" "/ip4/0.0.0.0/tcp/8640")) }}
{{- if .Values.node.api.enabled }}
{{- $host := printf "%s-api.%s.svc:8645" .Release.Name .Release.Namespace }}
{{- $_ := set $config "api" (dict "listen" "0.0.0.0:8645" "allow_plain" true "authorities" (list $host)) }}
{{- end }}
{{- $init := .Values.node.init }}
{{- $registration := .Values.node.registration }}
{{- $registers := and $registration.operator (not .Values.node.maintenance) }}
{{- with .Values.node.storage.existingClaim }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace . }}
{{- if and $claim (not (has "ReadWriteOncePod" $claim.spec.accessModes)) }}
{{- fail "node.storage.existingClaim needs the access mode ReadWriteOncePod, or two nodes could sign with its keys" }}
{{- end }}
{{- else }}
# The keys and their sign-state exist only on this volume. It is one claim rather than a template, so a
# second replica would need the same volume, which Kubernetes gives to one pod at a time.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "palisade.metadata" $node | nindent 2 }}
  annotations: {{ merge (dict "helm.sh/resource-policy" "keep") .Values.node.storage.annotations | toJson }}
spec:
  accessModes: [ReadWriteOncePod]
  {{- with .Values.node.storage.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.node.storage.size }}
{{- end }}
{{- if $init.chain }}
---
# An invitation lets its holder read the chain, and more people may read a pod than a Secret.
apiVersion: v1
kind: Secret
metadata:
  {{- include "palisade.metadata" (list . "init") | nindent 2 }}
data:
  chain: {{ b64enc $init.chain }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "palisade.metadata" $node | nindent 2 }}
  annotations: {{ toJson .Values.node.annotations }}
spec:
  replicas: 1
  serviceName: {{ .Release.Name }}-node
  # The default policy does not update a pod that is not ready, such as one that has stopped for an upgrade.
  # With either policy, the old pod ends before its replacement is created.
  podManagementPolicy: Parallel
  updateStrategy: {{ toJson .Values.node.updateStrategy }}
  selector:
    matchLabels:
      {{- include "palisade.selector" $node | nindent 6 }}
  template:
    metadata:
      labels: {{ include "palisade.labels" (append $node .Values.node.podLabels) }}
      annotations: {{ mergeOverwrite (dict "kubectl.kubernetes.io/default-container" "node") .Values.node.podAnnotations | toJson }}
    spec:
      {{- include "palisade.workload" (append $node (include "palisade.near" (list . "broker"))) | nindent 6 }}
      containers:
        - name: node
          {{- include "palisade.image" (list . "tools") | nindent 10 }}
          command:
            {{- include "palisade.script" (list . "node.sh") | nindent 12 }}
          args:
            - {{ ternary "maintenance" "run" .Values.node.maintenance }}
            {{- if $init.chain }}
            - --chain=$(INIT_CHAIN)
            - {{ print "--moniker=" ($init.moniker | default .Release.Name) | quote }}
            {{- include "palisade.items" $init.extraArgs | nindent 12 }}
            {{- end }}
          workingDir: /volume
          env:
            - { name: PALISADE_HOME, value: /volume/home }
            - { name: XDG_STATE_HOME, value: /volume/state }
            - { name: CREDENTIALS_DIRECTORY, value: /tmp/credentials }
            {{- if $init.chain }}
            - name: INIT_CHAIN
              valueFrom:
                secretKeyRef: { name: {{ .Release.Name }}-init, key: chain }
            {{- end }}
            {{- range $section, $settings := mergeOverwrite $config .Values.node.config }}
            {{- range $key, $value := $settings }}
            - name: PALISADE__{{ upper $section }}__{{ upper $key }}
              value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
            {{- end }}
            {{- end }}
            {{- include "palisade.items" .Values.node.extraEnv | nindent 12 }}
          envFrom: {{ toJson .Values.node.extraEnvFrom }}
          ports:
            - { name: peers-tcp, containerPort: 8640, protocol: TCP }
            - { name: peers-quic, containerPort: 8640, protocol: UDP }
            - { name: api, containerPort: 8645 }
            - { name: metrics, containerPort: 9464 }
          {{- if not .Values.node.maintenance }}
          {{- include "palisade.probes" (list .Values.node "metrics" "/livez" "/readyz") | indent 10 }}
          {{- end }}
          resources: {{ toJson .Values.node.resources }}
          securityContext:
            {{- include "palisade.unprivileged" .Values.node.containerSecurityContext | nindent 12 }}
          volumeMounts:
            - { name: volume, mountPath: /volume }
            - { name: password, mountPath: /password, readOnly: true }
            - { name: credentials, mountPath: /credentials, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- include "palisade.items" .Values.node.extraVolumeMounts | nindent 12 }}
        {{- if $registers }}
        - name: register
          {{- include "palisade.image" (list . "tools") | nindent 10 }}
          command:
            {{- include "palisade.script" (list . "register.sh") | nindent 12 }}
          args: {{ list "--from" $registration.operator "--self-bond" $registration.selfBond | toJson }}
          workingDir: /volume
          env:
            - { name: PALISADE_HOME, value: /volume/home }
            - { name: XDG_STATE_HOME, value: /volume/state }
          resources:
            requests: { cpu: 10m, memory: 16Mi }
            limits: { memory: 512Mi }
          securityContext:
            {{- include "palisade.unprivileged" .Values.node.containerSecurityContext | nindent 12 }}
          volumeMounts:
            - { name: volume, mountPath: /volume }
            - { name: registration, mountPath: /registration, readOnly: true }
        {{- end }}
        {{- include "palisade.items" .Values.node.extraContainers | nindent 8 }}
      volumes:
        - name: volume
          persistentVolumeClaim:
            claimName: {{ .Values.node.storage.existingClaim | default (printf "%s-node" .Release.Name) }}
        {{- if $registers }}
        - name: registration
          secret:
            secretName: {{ $registration.secret | default (printf "%s-registration" .Release.Name) }}
            optional: true
        {{- end }}
        - name: password
          secret:
            secretName: {{ .Values.node.passwordSecret | default (printf "%s-password" .Release.Name) }}
            defaultMode: 0440
        {{- include "palisade.volumes" $node | nindent 8 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "palisade.metadata" $node | nindent 2 }}
  annotations: {{ toJson .Values.node.service.annotations }}
spec:
  {{- include "palisade.serviceType" .Values.node.service | nindent 2 }}
  # A node needs peers to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "palisade.selector" $node | nindent 4 }}
  ports:
    - { name: peers-tcp, port: 8640, protocol: TCP }
    - { name: peers-quic, port: 8640, protocol: UDP }
{{- if .Values.node.api.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "palisade.metadata" (list . "api") | nindent 2 }}
spec:
  selector:
    {{- include "palisade.selector" $node | nindent 4 }}
  ports:
    - { name: api, port: 8645 }
{{- end }}
{{- end }}
