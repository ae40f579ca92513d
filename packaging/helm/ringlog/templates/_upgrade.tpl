{{/* Refuses an upgrade that could cost the quorum. `helm template` sees no installed objects, so it checks nothing. */}}
{{- define "ringlog.checkUpgrade" -}}
{{- $name := include "ringlog.name" . -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- range (first .spec.template.spec.containers).args -}}
    {{- if and (hasPrefix "--set=controller.quorum.voters=" .) (not (hasKey $.Values.config "controller.quorum.voters")) -}}
      {{- $voters := len (splitList "," .) -}}
      {{- if ne $voters (int $.Values.initialVoters) -}}
        {{- fail (printf "initialVoters cannot change after the installation; set it to %d" $voters) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}

  {{- $installed := int .spec.replicas -}}
  {{- $wanted := int $.Values.replicas -}}
  {{- if and $wanted (ne (int $.Values.skipChecksAtRevision) $.Release.Revision) -}}
    {{- $override := printf "To upgrade anyway, add --set skipChecksAtRevision=%d" $.Release.Revision -}}
    {{- if gt (sub $installed $wanted) 1 -}}
      {{- fail (printf "lowering replicas from %d to %d would stop several brokers; decommission and remove one at a time. %s" $installed $wanted $override) -}}
    {{- end -}}
    {{- /* A rollout starts at the last pod and ignores unready pods below it. The last pod itself may be unready. */ -}}
    {{- range until (int (max 0 (sub $installed 1))) -}}
      {{- if not (include "ringlog.isReady" (lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .))) -}}
        {{- fail (printf "pod %s-%d is not ready, so the upgrade would stop a second broker; repair that pod first. %s" $name . $override) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Not empty if the given pod is ready. A terminating pod keeps its Ready condition for a while. */}}
{{- define "ringlog.isReady" -}}
{{- if not (dig "metadata" "deletionTimestamp" "" .) -}}
  {{- range dig "status" "conditions" list . -}}
    {{- if and (eq .type "Ready") (eq .status "True") }}true{{ end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Kubernetes refuses to change a claim template, so it keeps its size. NOTES.txt says how to expand the claims. */}}
{{- define "ringlog.claimSize" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "ringlog.name" .) -}}
  {{ (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- else -}}
  {{ .Values.persistence.size }}
{{- end -}}
{{- end -}}
