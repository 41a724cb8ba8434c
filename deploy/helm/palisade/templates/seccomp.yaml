{{- if not .Values.seccomp.existingProfile }}
{{- $seccomp := list . "seccomp" }}
# Writes the profile that is compiled into the binary to every host on which a worker may run.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  {{- include "palisade.metadata" $seccomp | nindent 2 }}
spec:
  updateStrategy:
    rollingUpdate: { maxUnavailable: 100% }
  selector:
    matchLabels:
      {{- include "palisade.selector" $seccomp | nindent 6 }}
  template:
    metadata:
      labels: {{ include "palisade.labels" (append $seccomp .Values.seccomp.podLabels) }}
      annotations: {{ toJson .Values.seccomp.podAnnotations }}
    spec:
      {{- include "palisade.pod" (list . "worker") | nindent 6 }}
      initContainers:
        - name: install
          {{- include "palisade.image" (list . "tools") | nindent 10 }}
          workingDir: /profiles
          command:
            - sh
            - -ec
            - |
              partial=$(mktemp -p .)
              palisade node print container-profile >"$partial"
              mv "$partial" {{ include "palisade.seccompFile" . }}
          resources:
            requests: { cpu: 1m, memory: 16Mi }
            limits: { memory: 128Mi }
          securityContext:
            {{- include "palisade.unprivileged" dict | nindent 12 }}
            # The kubelet's folder belongs to root.
            runAsNonRoot: false
            runAsUser: 0
          volumeMounts:
            - { name: profiles, mountPath: /profiles }
      # The pod of a DaemonSet has to keep running.
      containers:
        - name: idle
          {{- include "palisade.image" (list . "tools") | nindent 10 }}
          command: [sleep, infinity]
          resources:
            requests: { cpu: 1m, memory: 16Mi }
            limits: { memory: 32Mi }
          securityContext:
            {{- include "palisade.unprivileged" dict | nindent 12 }}
      volumes:
        - name: profiles
          hostPath:
            path: {{ .Values.seccomp.kubeletDir }}/seccomp/palisade
            type: DirectoryOrCreate
{{- end }}
