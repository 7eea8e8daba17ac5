{{- range $group := .Values.groups | default (list "") }}
{{- with dict "group" $group "Release" $.Release "Values" $.Values }}
{{- if not .Values.serviceAccount.name }}
---
# On shutdown, a member reads the desired replica count to decide whether to leave the cluster.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "kvorum.name" . }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "kvorum.name" . }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ include "kvorum.name" . }}]
    verbs: [get]
  # A single pod does not bootstrap a cluster while the volume of a second one is retained.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    resourceNames: [{{ include "kvorum.volume" . }}-{{ include "kvorum.name" . }}-1]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "kvorum.name" . }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "kvorum.name" . }}}
subjects: [{kind: ServiceAccount, name: {{ include "kvorum.account" . }}}]
{{- end }}
{{- end }}
