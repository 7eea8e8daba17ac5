{{- /* The settings whose default depends on what is already installed. */ -}}

{{- /* "true" unless the chart is rendered without access to Kubernetes, as by helm template and
Argo CD. Every lookup is then empty, even that of a list. */ -}}
{{- define "kvorum.connected" -}}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{- /* The settings in a pod specification, as YAML. */ -}}
{{- define "kvorum.settingsOf" -}}
{{- $text := toJson . }}
autopilot: "{{ contains "KVORUM_AUTOPILOT_IF_NEW" $text | ternary "if-new" (contains "\"--autopilot\"" $text) }}"
shares: "{{ contains "KVORUM_KUBERNETES_SHARES" $text }}"
peers: "{{ regexMatch "--peer-cert-file=/(peer-)?tls/" $text | ternary (contains "--listen-peer-urls=https:" $text | ternary "true" "prepare") "false" }}"
generated: "{{ contains "-generated-peer\"" $text }}"
{{- end }}

{{- /* The settings of each member pod that is not terminating, as a YAML map from its ordinal. */ -}}
{{- define "kvorum.pods" -}}
{{- $name := include "kvorum.name" . }}
{{- range dig "items" (list) (lookup "v1" "Pod" .Release.Namespace "") }}
{{- $ordinal := trimPrefix (print $name "-") .metadata.name }}
{{- $isMember := and (eq (dig "labels" "app" "" .metadata) $name) (regexMatch "^[0-9]+$" $ordinal) }}
{{- if and $isMember (not (hasKey .metadata "deletionTimestamp")) }}
"{{ $ordinal }}": {{- include "kvorum.settingsOf" .spec | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The settings of the existing cluster, as YAML. They are empty for a new cluster. The manual's
procedures delete the StatefulSet or uninstall the release, so there are several sources. */ -}}
{{- define "kvorum.existing" -}}
{{- $name := include "kvorum.name" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $record := lookup "v1" "ConfigMap" .Release.Namespace (print $name "-settings") }}
{{- $pods := include "kvorum.pods" . | fromYaml }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "%s-%s-0" (include "kvorum.volume" .) $name) }}
{{- if $set }}
{{- include "kvorum.settingsOf" (dig "spec" "template" "spec" (dict) $set) }}
{{- else if and $record (or $pods $claim .Release.IsUpgrade) }}
{{- /* Without any of the three, the record is that of a cluster whose volumes were deleted. */}}
{{- toYaml $record.data }}
{{- else if $pods }}
{{- toYaml (get $pods (keys $pods | sortAlpha | first)) }}
{{- else if $claim }}
{{- /* Shares could reject writes that this data has always accepted. All pods start together, so
they can switch to TLS in one step. */}}
{autopilot: if-new, shares: "false", peers: "true", generated: "true"}
{{- end }}
{{- end }}

{{- /* The desired number of members: the replicas value, unless kubectl scale has overridden it. */ -}}
{{- define "kvorum.replicas" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "kvorum.name" .) }}
{{- $replicas := int .Values.replicas }}
{{- if not $set }}
{{- /* The pods of a deleted StatefulSet may outnumber the value, and must not leave the cluster. */}}
{{- range $ordinal, $_ := include "kvorum.pods" . | fromYaml }}
{{- $replicas = max $replicas (add1 $ordinal) }}
{{- end }}
{{- else if eq (dig "metadata" "annotations" "helm-replicas" "" $set) (toString $replicas) }}
{{- $replicas = $set.spec.replicas }}
{{- end }}
{{- $replicas }}
{{- end }}

{{- /* Whether the members run with autopilot: "true", "false" or "if-new". Under helm template,
only the members can tell whether their cluster is new. */ -}}
{{- define "kvorum.autopilot" -}}
{{- if kindIs "bool" .Values.autopilot }}{{ .Values.autopilot }}
{{- else }}{{ include "kvorum.existing" . | fromYaml | dig "autopilot" "if-new" }}
{{- end }}
{{- end }}

{{- /* Whether the members run with --kubernetes-shares: "true" or "false". Under helm template,
the existing setting is unknown, and "false" would take the protection from a cluster that has
it. */ -}}
{{- define "kvorum.shares" -}}
{{- if kindIs "bool" .Values.kubernetesShares }}{{ .Values.kubernetesShares }}
{{- else }}{{ include "kvorum.existing" . | fromYaml | dig "shares" "true" }}
{{- end }}
{{- end }}

{{- /* Whether the peer port uses TLS: "true", "false" or "prepare". */ -}}
{{- define "kvorum.peers" -}}
{{- $value := get .Values.tls "peers" | toString | default "auto" }}
{{- if ne $value "auto" }}{{ $value }}
{{- else if or (get .Values.tls "peerSecret") (include "kvorum.secret" .) }}true
{{- else if or (hasKey .Values.flags "peer-cert-file") (hasKey .Values.flags "peer-auto-tls") }}false
{{- else if include "kvorum.existing" . | fromYaml | dig "peers" "" | eq "false" }}false
{{- else }}true
{{- end }}
{{- end }}

{{- /* The name of the Secret that the chart generates for the peer port, if the members use it. A
cluster keeps it when client TLS is added, because another CA would cut off a restarted member. */ -}}
{{- define "kvorum.generated" -}}
{{- $inUse := include "kvorum.existing" . | fromYaml | dig "generated" "" | eq "true" }}
{{- $isNeeded := or (not (include "kvorum.secret" .)) (and $inUse (include "kvorum.pods" .)) }}
{{- if and $isNeeded (ne (include "kvorum.peers" .) "false") (not (get .Values.tls "peerSecret")) }}
{{- include "kvorum.name" . }}-generated-peer
{{- end }}
{{- end }}

{{- /* Rejects values that would leave the peer port open, or stop a rolling update half way. */ -}}
{{- define "kvorum.checkPeers" -}}
{{- $peers := include "kvorum.peers" . }}
{{- $generated := include "kvorum.generated" . }}
{{- if and $generated (not (include "kvorum.connected" .)) }}
{{- fail "helm template and Argo CD cannot keep a generated certificate for the peer port: set tls.peerSecret or tls.certManager.issuer (see docs/operations/kubernetes.md), or set tls.peers=false, which lets any pod act as a member. A cluster that already runs without TLS needs tls.peers=false or tls.peers=prepare" }}
{{- else if and (get .Values.tls "peerSecret") (eq $peers "false") }}
{{- fail "tls.peerSecret has no effect with tls.peers=false: remove one of them" }}
{{- end }}
{{- $pods := include "kvorum.pods" . | fromYaml }}
{{- /* A single member has no peer to be cut off from, and a paused cluster restarts as a whole. */}}
{{- $isRolling := and (gt (len $pods) 1) (ne (include "kvorum.replicas" .) "0") }}
{{- range $ordinal, $pod := $pods }}
{{- if and $generated (ne $pod.peers "false") (ne $pod.generated "true") (not (hasKey $.Values.flags "peer-cert-file")) }}
{{- fail "the running members use your TLS certificates, but these values name none: repeat the command with --reset-then-reuse-values, or set tls.secret, tls.certManager.issuer or tls.peerSecret again" }}
{{- else if and $isRolling (ne $peers "prepare") (ne $pod.peers "prepare") (ne $pod.peers $peers) (not (hasKey $.Values.flags "peer-cert-file")) }}
{{- fail (printf "pod %s-%s could not reach a member that restarts with these TLS settings: upgrade with tls.peers=prepare, wait for the rollout, and then upgrade with tls.peers=%s" (include "kvorum.name" $) $ordinal $peers) }}
{{- end }}
{{- end }}
{{- end }}
