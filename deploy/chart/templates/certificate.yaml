{{- range $group := .Values.groups | default (list "") }}
{{- with dict "group" $group "Release" $.Release "Values" $.Values }}
{{- if and .Values.tls.certManager.issuer (not .Values.tls.secret) }}
{{- $name := include "kvorum.name" . }}
{{- $members := include "kvorum.members" . }}
{{- $namespace := .Release.Namespace }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
spec:
  secretName: {{ include "kvorum.secret" . }}
  issuerRef:
    name: {{ .Values.tls.certManager.issuer }}
    kind: {{ .Values.tls.certManager.issuerKind }}
    {{- with get .Values.tls.certManager "issuerGroup" }}
    group: {{ . }}
    {{- end }}
  usages: [server auth, client auth]
  dnsNames:
    {{- range $service := list $name $members }}
    - {{ $service }}
    - {{ $service }}.{{ $namespace }}
    - {{ $service }}.{{ $namespace }}.svc
    {{- end }}
    - "*.{{ $members }}.{{ $namespace }}.svc"
    - localhost
    {{- range (.Values.logicalClusters).serverNames }}
    - {{ quote . }}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
