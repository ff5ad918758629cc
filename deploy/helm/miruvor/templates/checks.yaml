{{- /* Refuses what values.schema.json cannot express. Renders nothing. */}}
{{- $name := include "miruvor.name" . }}

{{- if not .Values.image.repository }}
  {{- fail "set image.repository: build deploy/docker/Dockerfile and push it to your registry" }}
{{- end }}

{{- /* The name of a StatefulSet has at most 52 characters. */}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,44}$" $name) }}
  {{- fail (printf "%s must start with a letter, and have at most 45 characters and no dot: choose another release name" $name) }}
{{- end }}

{{- if and .Values.tls.existingSecret .Values.tls.issuerRef }}
  {{- fail "tls.existingSecret and tls.issuerRef exclude each other: remove one" }}
{{- end }}

{{- /*
cert-manager signs certificates that outlive their CA, which by default lasts 90 days. Only an Issuer
is looked up, because Helm's user may lack the permission for a ClusterIssuer. An upgrade is never held up.
*/}}
{{- $ref := .Values.tls.issuerRef | default dict }}
{{- if and .Release.IsInstall $ref.name (eq ($ref.kind | default "Issuer") "Issuer") (eq ($ref.group | default "cert-manager.io") "cert-manager.io") }}
  {{- $caSecret := lookup "cert-manager.io/v1" "Issuer" .Release.Namespace $ref.name | dig "spec" "ca" "secretName" "" }}
  {{- range (lookup "cert-manager.io/v1" "Certificate" .Release.Namespace "").items }}
    {{- $now := now }}
    {{- $days := div (sub (dateModify (.spec.duration | default "2160h") $now).Unix $now.Unix) 86400 }}
    {{- if and (eq .spec.secretName $caSecret) (le $days (int64 $.Values.tls.days)) }}
      {{- fail (printf "the CA of the issuer %s lasts %d days, and tls.days is %v: give the Certificate %s duration: 87600h and privateKey.rotationPolicy: Never, or lower tls.days" $ref.name $days $.Values.tls.days .metadata.name) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- range $component, $leastMi := dict "pd" 128 "store" 512 "router" 256 }}
  {{- $values := get $.Values $component }}
  {{- if and (hasSuffix "Mi" $values.memory) (lt (atoi (trimSuffix "Mi" $values.memory)) $leastMi) }}
    {{- fail (printf "%s.memory is %s: give it at least %dMi" $component $values.memory $leastMi) }}
  {{- end }}
  {{- $files := include "miruvor.files" (list $ $component) }}
  {{- range $flag, $_ := $values.config }}
    {{- if or (has $flag (list "name" "advertise-addr" "label" "durability" "raft-log" "wal-sync")) (gt (len (splitList (print " " $flag ": ") $files)) 2) }}
      {{- fail (printf "the chart sets %s itself: remove it from %s.config, and see values.yaml" $flag $component) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (print $name "-store") }}
  {{- $fixed := dig "metadata" "annotations" "miruvor/created-with" "" . }}
  {{- if and $fixed (ne $fixed (include "miruvor.fixed" $)) }}
    {{- fail (printf "this cluster was created with %s: keep these values, or restore a backup into a new release" $fixed) }}
  {{- end }}
  {{- if gt (sub .spec.replicas $.Values.store.replicas) 1 }}
    {{- fail (printf "there are %v stores: set store.replicas=%v, or drain the last one and lower store.replicas by one at a time" .spec.replicas .spec.replicas) }}
  {{- end }}
{{- end }}

{{- /*
Helm 4 applies on the server, which refuses to change a number that kubectl scale has set. It would still
apply all other objects. A template cannot see --force-conflicts, so the remedy takes the field from its manager.
A manager that has applied the whole object has not scaled it, and neither has Flux, which runs Helm as helm-controller.
*/}}
{{- range $component := list "pd" "store" "router" }}
  {{- $set := lookup "apps/v1" "StatefulSet" $.Release.Namespace (print $name "-" $component) }}
  {{- $target := include "miruvor.replicas" (list $ $component) }}
  {{- $appliedOnServer := false }}
  {{- $scaler := "" }}
  {{- $entry := "" }}
  {{- range $i, $fields := dig "metadata" "managedFields" list $set }}
    {{- $scales := or (eq $fields.operation "Update") (eq (get $fields "subresource") "scale") }}
    {{- if eq $fields.manager "helm" }}
      {{- $appliedOnServer = or $appliedOnServer (eq $fields.operation "Apply") }}
    {{- else if and $scales (ne $fields.manager "helm-controller") (hasKey (dig "fieldsV1" "f:spec" dict $fields) "f:replicas") }}
      {{- $scaler = $fields.manager }}
      {{- $entry = print "/metadata/managedFields/" $i }}
    {{- end }}
  {{- end }}
  {{- if and $appliedOnServer $scaler (ne $target (toString $set.spec.replicas)) }}
    {{- $patch := list (dict "op" "test" "path" (print $entry "/manager") "value" $scaler) (dict "op" "remove" "path" $entry) | toJson }}
    {{- $handBack := printf "kubectl -n %s patch statefulset %s --type=json -p '%s'" $.Release.Namespace $set.metadata.name $patch }}
    {{- $keep := ternary "" (printf "set %s.replicas=%v, or " $component $set.spec.replicas) (eq $component "pd") }}
    {{- fail (printf "%s has scaled %s to %v pods, so Helm cannot change that to %s: %shand the number back to Helm with: %s" $scaler $set.metadata.name $set.spec.replicas $target $keep $handBack) }}
  {{- end }}
{{- end }}

{{- if and .Values.durability (or .Values.raft.log .Values.wal.sync) }}
{{- fail "durability selects raft.log and wal.sync: remove those two values" }}
{{- end }}
{{- $fast := or (eq (.Values.durability | default "") "fast") (and (ne .Values.raft.log "disk") (has .Values.wal.sync (list "interval" "never"))) }}
{{- if and (.Values.standby | default dict).location $fast }}
{{- fail "standby.location rules out the fast mode of durability, in which a power failure could lose changes unnoticed" }}
{{- end }}
