{{- if and (get .Values "networkPolicy") (get .Values.networkPolicy "enabled") }}
{{- range $group := .Values.groups | default (list "") }}
{{- with dict "group" $group "Release" $.Release "Values" $.Values }}
{{- $name := include "kvorum.name" . }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
spec:
  podSelector: {matchLabels: {app: {{ $name }}}}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {app: {{ $name }}}}}]
    - ports: [{port: 2379}, {port: 2381}{{ range (.Values.logicalClusters).ports }}, {port: {{ int . }}}{{ end }}]
      {{- with get .Values.networkPolicy "clients" }}
      from:
        - podSelector: {matchLabels: {app: {{ $name }}-load}}
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
