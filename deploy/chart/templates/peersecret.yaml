{{- range $group := .Values.groups | default (list "") }}
{{- with dict "group" $group "Release" $.Release "Values" $.Values }}
{{- $name := include "kvorum.generated" . }}
{{- if $name }}
{{- $members := include "kvorum.members" . }}
{{- $domain := printf "%s.%s.svc" $members .Release.Namespace }}
{{- $secret := lookup "v1" "Secret" .Release.Namespace $name }}
---
# The certificate of the peer port. Its CA's key is discarded, so it can never sign a client.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {app: {{ include "kvorum.name" . }}}
  annotations: {kvorum/domain: {{ $domain }}}
data:
{{- /* A Secret that was restored from another namespace has the wrong names. */}}
{{- if eq (dig "metadata" "annotations" "kvorum/domain" "" $secret) $domain }}
  {{- toYaml $secret.data | nindent 2 }}
{{- else }}
  {{- /* Nothing renews this certificate, so it must outlive the cluster. */}}
  {{- $days := 36500 }}
  {{- $ca := genCA (print $members "-ca") $days }}
  {{- $pair := genSignedCert $members nil (list $members $domain (print "*." $domain)) $days $ca }}
  ca.crt: {{ b64enc $ca.Cert }}
  tls.crt: {{ b64enc $pair.Cert }}
  tls.key: {{ b64enc $pair.Key }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
