{{- /* A rule without peers would allow everybody, so each is left out if its list is empty. */}}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "palisade.metadata" (list . "worker") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "palisade.selector" (list . "worker") | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    {{- with .Values.networkPolicy.metricsFrom }}
    - from: {{ toJson . }}
      ports: [{ port: 9616 }]
    {{- end }}
  egress:
    - to:
        - podSelector:
            matchLabels:
              {{- include "palisade.selector" (list . "broker") | nindent 14 }}
      ports: [{ port: 4222 }]
    {{- with .Values.networkPolicy.dnsTo }}
    - to: {{ toJson . }}
      ports: [{ port: 53, protocol: UDP }, { port: 53, protocol: TCP }]
    {{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "palisade.metadata" (list . "broker") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "palisade.selector" (list . "broker") | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "palisade.selector" (list . "node") | nindent 14 }}
        - podSelector:
            matchLabels:
              {{- include "palisade.selector" (list . "worker") | nindent 14 }}
      ports: [{ port: 4222 }]
    {{- with .Values.networkPolicy.brokerFrom }}
    - from: {{ toJson . }}
      ports: [{ port: 4222 }]
    {{- end }}
{{- if .Values.node.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "palisade.metadata" (list . "node") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "palisade.selector" (list . "node") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 8640, protocol: TCP }, { port: 8640, protocol: UDP }]
    {{- with .Values.networkPolicy.metricsFrom }}
    - from: {{ toJson . }}
      ports: [{ port: 9464 }]
    {{- end }}
    {{- with .Values.networkPolicy.apiFrom }}
    - from: {{ toJson . }}
      ports: [{ port: 8645 }]
    {{- end }}
    {{- if .Values.gateway.enabled }}
    - from:
        - podSelector:
            matchLabels:
              {{- include "palisade.selector" (list . "gateway") | nindent 14 }}
      ports: [{ port: 8645 }]
    {{- end }}
{{- end }}
{{- if .Values.gateway.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "palisade.metadata" (list . "gateway") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "palisade.selector" (list . "gateway") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- with .Values.networkPolicy.gatewayFrom }}
    - from: {{ toJson . }}
      ports: [{ port: 8650 }]
    {{- end }}
    {{- with .Values.networkPolicy.metricsFrom }}
    - from: {{ toJson . }}
      ports: [{ port: 9615 }]
    {{- end }}
{{- end }}
{{- if not .Values.seccomp.existingProfile }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "palisade.metadata" (list . "seccomp") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "palisade.selector" (list . "seccomp") | nindent 6 }}
  policyTypes: [Ingress, Egress]
{{- end }}
{{- end }}
