{{- define "kvorum.release" -}}{{ .Release.Name | trunc 40 | trimSuffix "-" }}{{- end }}
{{- define "kvorum.name" -}}{{ include "kvorum.release" . }}{{ with .group }}-{{ . }}{{ end }}{{- end }}
{{- define "kvorum.members" -}}{{ include "kvorum.name" . }}-members{{- end }}
{{- define "kvorum.volume" -}}{{ get .Values.storage "name" | default "data" }}{{- end }}
{{- define "kvorum.account" -}}{{ .Values.serviceAccount.name | default (include "kvorum.name" .) }}{{- end }}
{{- /* The volume retention policy on scale-down. A cluster scaled to 0 is paused and keeps its volumes. */ -}}
{{- define "kvorum.whenScaled" -}}
{{- if eq (include "kvorum.replicas" .) "0" }}Retain{{ else }}{{ .Values.storage.whenScaled }}{{ end }}
{{- end }}
{{- define "kvorum.secret" -}}
{{- if .Values.tls.secret }}{{ .Values.tls.secret }}
{{- else if .Values.tls.certManager.issuer }}{{ include "kvorum.name" . }}-tls
{{- end }}
{{- end }}
{{- /* Validates combinations of values that values.schema.json cannot express. */ -}}
{{- define "kvorum.check" -}}
{{- $policy := get .Values "networkPolicy" | default dict }}
{{- if and .Values.tls.secret .Values.tls.certManager.issuer }}
{{- fail "tls.secret and tls.certManager.issuer are both set: set only one" }}
{{- else if and .Values.tls.clientCertAuth (not (include "kvorum.secret" .)) }}
{{- fail "tls.clientCertAuth requires TLS: set tls.secret or tls.certManager.issuer" }}
{{- else if and .Values.logicalClusters (or .Values.logicalClusters.ports .Values.logicalClusters.serverNames) (eq .Values.storage.whenScaled "Delete") }}
{{- fail "a scale-down would delete members of logical clusters: set storage.whenScaled to Retain" }}
{{- else if and (.Values.logicalClusters).serverNames (not .Values.tls.certManager.issuer) }}
{{- fail "logicalClusters.serverNames requires cert-manager: set tls.certManager.issuer, or add the names to your own certificate" }}
{{- else if and .Values.archive.secret (not .Values.archive.place) }}
{{- fail "archive.secret requires an archive: set archive.place" }}
{{- else if and .Values.archive.credentialsFileSecret (not .Values.archive.place) }}
{{- fail "archive.credentialsFileSecret requires an archive: set archive.place" }}
{{- else if and .Values.archive.credentialsFileSecret .Values.archive.secret }}
{{- fail "archive.secret and archive.credentialsFileSecret are both set: set only one" }}
{{- else if not (regexMatch "^($|/|file:///|s3://[^/?])" .Values.archive.place) }}
{{- fail "archive.place is not a bucket or an absolute path: write s3://BUCKET/PREFIX" }}
{{- else if and .Values.witness.location .Values.witness.existingClaim }}
{{- fail "witness.location and witness.existingClaim are both set: set only one" }}
{{- else if not (regexMatch "^($|s3://[^/?])" .Values.witness.location) }}
{{- fail "witness.location is not a bucket: write s3://BUCKET/PREFIX, or set witness.existingClaim" }}
{{- else if and .Values.witness.secret (not .Values.witness.location) }}
{{- fail "witness.secret requires a bucket: set witness.location" }}
{{- else if and .Values.witness.secret (or .Values.archive.secret .Values.archive.credentialsFileSecret) }}
{{- fail "the witness and the archive use the same credentials: remove witness.secret" }}
{{- else if and .Values.serviceAccount.name .Values.serviceAccount.annotations }}
{{- fail "serviceAccount.annotations has no effect with serviceAccount.name: annotate the existing account instead" }}
{{- else if and .Values.tls.clientSecret (not (include "kvorum.secret" .)) }}
{{- fail "tls.clientSecret requires TLS: set tls.secret or tls.certManager.issuer" }}
{{- else if and (dig "clients" "" $policy) (not (dig "enabled" false $policy)) }}
{{- fail "networkPolicy.clients has no effect without the policy: set networkPolicy.enabled" }}
{{- else if and (get .Values "voters") (eq .Values.storage.whenScaled "Delete") }}
{{- fail "a scale-down would delete members of logical clusters: set storage.whenScaled to Retain" }}
{{- else if hasKey .Values.podLabels "app" }}
{{- fail "podLabels.app is reserved for the chart's pod selectors: use another label name" }}
{{- end }}
{{- range .Values.groups }}
{{- $name := include "kvorum.name" (dict "group" . "Release" $.Release) }}
{{- if gt (len $name) 52 }}{{- /* Kubernetes appends 11 characters in a pod label. */ -}}
{{- fail (printf "name %s is %d characters long, but the limit is 52: shorten the release name or the group name" $name (len $name)) }}
{{- end }}
{{- end }}
{{- end }}
{{- define "kvorum.witness" -}}{{ if .Values.witness.existingClaim }}/witness{{ else }}{{ .Values.witness.location }}{{ end }}{{- end }}
{{- define "kvorum.scheme" -}}{{ if include "kvorum.secret" . }}https{{ else }}http{{ end }}{{- end }}
{{- /* Prefers the nodes with the fewest members of any group, because any member may become a leader.
The spread constraints are not enough: the scheduler does not score them on nodes without a zone. */ -}}
{{- define "kvorum.apart" -}}
{{- $release := include "kvorum.release" . }}
{{- $names := list }}
{{- range .Values.groups }}{{ $names = append $names (printf "%s-%s" $release .) }}{{ end -}}
podAntiAffinity:
  preferredDuringSchedulingIgnoredDuringExecution:
    - weight: 100
      podAffinityTerm:
        topologyKey: kubernetes.io/hostname
        labelSelector: {matchExpressions: [{key: app, operator: In, values: {{ toJson ($names | default (list $release)) }}}]}
{{- end }}
{{- /* The pod security context. The restricted Pod Security Standard requires all but the numeric IDs. */ -}}
{{- define "kvorum.user" -}}
{{- $id := hasKey .Values "userID" | ternary (get .Values "userID") 65532 -}}
{runAsNonRoot: true, {{ if ne (toString $id) "auto" }}{{ range list "runAsUser" "runAsGroup" "fsGroup" }}{{ . }}: {{ int $id }}, {{ end }}{{ end }}seccompProfile: {type: RuntimeDefault}}
{{- end }}
{{- /* Formats a command-line flag from a name and a value. */ -}}
{{- define "kvorum.flag" -}}
{{- $value := index . 1 -}}
{{ printf "--%s=%s" (index . 0) (kindIs "string" $value | ternary $value (toJson $value)) | quote }}
{{- end }}
{{- /* The TLS environment variables that client commands need in addition to KVORUM_ENDPOINTS. */ -}}
{{- define "kvorum.client" -}}
- {name: KVORUM_CACERT, value: /tls/ca.crt}
- {name: KVORUM_CERT, value: /tls/tls.crt}
- {name: KVORUM_KEY, value: /tls/tls.key}
{{- end }}
