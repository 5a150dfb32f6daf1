{{- $mirror := .Values.mirror | default dict }}
{{- if and $mirror.source (int .Values.replicas) }}
{{- $tls := .Values.tls.secretName }}
{{- $admin := (.Values.admin).secretName }}
{{- if and (or $tls .Values.users.secretName) (not $admin) }}
{{- fail "with tls or users, mirror.source needs admin.secretName, by which the copier logs in" }}
{{- end }}
{{- $labels := dict "app.kubernetes.io/name" "corelog-mirror" "app.kubernetes.io/instance" .Release.Name }}
{{- /* The certificate is sure to name the pods, but not the Service. */}}
{{- $brokers := list }}
{{- range until (min 3 .Values.replicas | int) }}
{{- $brokers = append $brokers (printf "%s-%d.%s-nodes.%s.svc.%s" $.Release.Name . $.Release.Name $.Release.Namespace $.Values.clusterDomain) }}
{{- end }}
{{- $mounts := list }}
{{- $volumes := list }}
{{- range $name, $secretName := dict "admin" $admin "source" $mirror.secretName "tls" $tls }}
{{- if $secretName }}
{{- $secret := dict "secretName" $secretName "defaultMode" 0440 }}
{{- if eq $name "tls" }}
{{- $_ := set $secret "items" (list (dict "key" $.Values.tls.truststore "path" "truststore")) }}
{{- end }}
{{- $mounts = append $mounts (dict "name" $name "mountPath" (print "/etc/corelog/" $name)) }}
{{- $volumes = append $volumes (dict "name" $name "secret" $secret) }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-mirror
spec:
  strategy:
    type: Recreate
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata:
      labels: {{ toJson $labels }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        fsGroup: 999
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: mirror
          image: {{ .Values.image | quote }}
          command: [corelog, mirror, run]
          args:
            - {{ print "--source=" $mirror.source | quote }}
            - --http-listen=0.0.0.0:9191
            {{- if $mirror.secretName }}
            - --source-config=/etc/corelog/source/client.properties
            {{- end }}
            {{- if $tls }}
            - -Xssl.ca.location=/etc/corelog/tls/truststore
            {{- end }}
            {{- range $mirror.args }}
            - {{ replace "$" "$$" . | quote }}
            {{- end }}
          env:
            - {name: CORELOG_BROKERS, value: {{ join "," $brokers | quote }}}
            {{- if $admin }}
            - {name: CORELOG_CLIENT_CONFIG, value: /etc/corelog/admin/client.properties}
            {{- end }}
          ports:
            - {name: http, containerPort: 9191}
          resources: {{ toJson ($mirror.resources | default dict) }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts: {{ toJson $mounts }}
      volumes: {{ toJson $volumes }}
{{- if (.Values.serviceMonitor).enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}-mirror
  labels: {{ toJson (.Values.serviceMonitor.labels | default dict) }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{ toJson $labels }}
  podMetricsEndpoints:
    - {port: http, path: /metrics}
{{- end }}
{{- end }}
