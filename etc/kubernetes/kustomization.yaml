# A cluster with mutual TLS: kubectl apply -k etc/kubernetes
# docs/operate/kubernetes.md says which secrets it needs, how to enforce grants, and how to operate it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: shoal
resources:
  - namespace.yaml
  - scheduler.yaml
  - store.yaml
  - http.yaml
  - backup.yaml

# Build the image from Containerfile, push it to your registry, and enter it here as newName.
images:
  - name: shoal
    newTag: 0.8.0

# A changed file gives its map a new name, which restarts the pods that use it one at a time.
configMapGenerator:
  - name: shoal-scheduler
    files: [scheduler.toml]
  - name: shoal-store
    files: [store.toml]
  - name: shoal-client
    literals:
      - SHOAL_PD=shoal-scheduler-0.shoal-scheduler:2379,shoal-scheduler-1.shoal-scheduler:2379,shoal-scheduler-2.shoal-scheduler:2379
      - SHOAL_CACERT=/etc/shoal-tls/ca.crt
      - SHOAL_CERT=/etc/shoal-tls/tls.crt
      - SHOAL_KEY=/etc/shoal-tls/tls.key
