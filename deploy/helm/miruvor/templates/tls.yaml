{{- $name := include "miruvor.name" . }}
{{- $service := print $name "." .Release.Namespace }}
{{- $pods := print "*." (include "miruvor.domain" .) }}
{{- $dnsNames := concat (list $pods $name $service (print $service ".svc") (print $service ".svc." .Values.clusterDomain) "localhost") .Values.tls.dnsNames }}
{{- $ips := concat (list "127.0.0.1" "::1") .Values.tls.ipAddresses }}
{{- $days := int .Values.tls.days }}

{{- if .Values.tls.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Certificate
{{ include "miruvor.metadata" (list . "tls") }}
spec:
  secretName: {{ include "miruvor.tlsSecret" . }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  commonName: miruvor-node
  dnsNames: {{ toJson $dnsNames }}
  ipAddresses: {{ toJson $ips }}
  duration: {{ mul $days 24 }}h
  privateKey: {algorithm: ECDSA, size: 256}
  usages: [digital signature, server auth, client auth]

{{- else if not .Values.tls.existingSecret }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace (include "miruvor.tlsSecret" .) }}
{{- $ca := "" }}
{{- with lookup "v1" "Secret" .Release.Namespace (print $name "-ca") }}
  {{- $ca = buildCustomCert (get .data "tls.crt") (get .data "tls.key") }}
{{- else }}
  {{- if $existing }}
    {{- fail (printf "the secret %s-ca is missing, and a new authority would lock clients out: restore it, or set tls.existingSecret=%s-tls" $name $name) }}
  {{- end }}
  {{- $ca = genCAWithKey (print $name "-ca") 3650 (genPrivateKey "ecdsa") }}
{{- end }}

{{- /* The certificate stays until its inputs change or half of its lifetime is over. */}}
{{- $data := $existing.data }}
{{- $inputs := list $dnsNames $ips $days $ca.Cert | toJson | sha256sum }}
{{- $annotations := dig "metadata" "annotations" dict $existing }}
{{- $renewAfter := get $annotations "miruvor/renew-after" }}
{{- if or (ne $inputs (get $annotations "checksum/inputs")) (ge (dateInZone "2006-01-02" now "UTC") $renewAfter) }}
  {{- $node := genSignedCertWithKey "miruvor-node" $ips $dnsNames $days $ca (genPrivateKey "ecdsa") }}
  {{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $node.Cert) "tls.key" (b64enc $node.Key) }}
  {{- $renewAfter = dateInZone "2006-01-02" (dateModify (printf "%dh" (mul $days 12)) now) "UTC" }}
{{- end }}
# No pod mounts the authority's key.
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
{{ include "miruvor.metadata" (list . "ca") }}
  annotations:
    helm.sh/resource-policy: keep
data:
  tls.crt: {{ b64enc $ca.Cert }}
  tls.key: {{ b64enc $ca.Key }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
{{ include "miruvor.metadata" (list . "tls") }}
  annotations:
    helm.sh/resource-policy: keep
    checksum/inputs: {{ quote $inputs }}
    miruvor/renew-after: {{ quote $renewAfter }}
data:
  {{- toYaml $data | nindent 2 }}
{{- end }}
