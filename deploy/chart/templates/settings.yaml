{{- if include "kvorum.connected" . }}
{{- range $group := .Values.groups | default (list "") }}
{{- with dict "group" $group "Release" $.Release "Values" $.Values }}
---
# The settings that the value "auto" has selected. Like the volumes, they outlive the release.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kvorum.name" . }}-settings
  labels: {app: {{ include "kvorum.name" . }}}
  annotations: {helm.sh/resource-policy: keep}
data:
  autopilot: {{ include "kvorum.autopilot" . | quote }}
  shares: {{ include "kvorum.shares" . | quote }}
  peers: {{ include "kvorum.peers" . | quote }}
  generated: {{ include "kvorum.generated" . | empty | not | quote }}
{{- end }}
{{- end }}
{{- end }}
