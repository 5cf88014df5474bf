# A daily backup with its log of changes. The pod waits until the secret shoal-backup has URL and the credentials.
# It has no probe: the scheduler notices missing backups, and `shoal ctl health` and the alerts report them.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shoal-backup
spec:
  replicas: 1
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: backup}
  template:
    metadata:
      labels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: backup}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 10000
        runAsGroup: 10000
        fsGroup: 10000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: backup
          image: shoal
          args: [ctl, backup, $(URL), --every=24h, --retain=7d, --log]
          envFrom:
            - configMapRef: {name: shoal-client}
            - secretRef: {name: shoal-backup}
          # The service sizes the buffers of its logs by this limit.
          resources:
            requests: {cpu: 100m, memory: 512Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tls, mountPath: /etc/shoal-tls, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tls
          secret: {secretName: shoal-admin}
        - name: tmp
          emptyDir: {sizeLimit: 1Gi}
