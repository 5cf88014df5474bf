# The follower of a standby. Add this file to the resources of kustomization.yaml at the standby's site only.
# The pod waits until the secret shoal-standby has the URL of the source's backups, and the credentials.
# It has no probe: the scheduler notices a dead follower, and `shoal ctl health` and the alerts report it.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shoal-standby
spec:
  replicas: 1
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: standby}
  template:
    metadata:
      labels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: standby}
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
        - name: standby
          image: shoal
          args: [ctl, restore, $(URL), --follow, "--with=config,placement"]
          envFrom:
            - configMapRef: {name: shoal-client}
            - secretRef: {name: shoal-standby}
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
