//go:build e2e && linux

package kubernetes

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// startAPIServer runs kube-apiserver on loopback, and points kubectl at it. Its etcd is a scheduler's.
func startAPIServer(t *testing.T, dir string) {
	etcd := process.StartCluster(t, process.Binary(t), 0).PD()
	address := process.FreeAddresses(t, 1)[0]
	_, port, err := net.SplitHostPort(address)
	require.NoError(t, err)
	at := func(name string) string { return filepath.Join(dir, name) }
	require.NoError(t, os.WriteFile(at("tokens"), []byte("test,test,1,system:masters\n"), 0o600))
	process.Start(t, at("apiserver.log"), "kube-apiserver", "--etcd-servers=http://"+etcd,
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--secure-port="+port,
		"--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/24",
		"--tls-cert-file="+at("admin.crt"), "--tls-private-key-file="+at("admin.key"), "--token-auth-file="+at("tokens"),
		"--service-account-issuer=test", "--service-account-key-file="+at("admin.crt"),
		"--service-account-signing-key-file="+at("admin.key"))
	require.NoError(t, os.WriteFile(at("kubeconfig"), fmt.Appendf(nil, `
apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
users: [{name: test, user: {token: test}}]
clusters: [{name: test, cluster: {server: "https://%s", tls-server-name: localhost, certificate-authority: ca.crt}}]
`, address), 0o600))
	t.Setenv("KUBECONFIG", at("kubeconfig"))
	t.Setenv("KUBECACHEDIR", at("cache"))
	require.Eventually(t, func() bool { return exec.Command("kubectl", "get", "--raw=/readyz").Run() == nil },
		2*time.Minute, time.Second, "the API server is ready")
}

// admit asks the API server whether it would create a pod of a template, after a change of the pod's spec.
func admit(t *testing.T, o object, change func(spec map[string]any)) (string, error) {
	var pod map[string]any
	require.NoError(t, json.Unmarshal(o.Spec.Template, &pod))
	pod["apiVersion"], pod["kind"] = "v1", "Pod"
	pod["metadata"].(map[string]any)["name"] = o.Metadata.Name
	spec := pod["spec"].(map[string]any)
	for _, claim := range o.Spec.VolumeClaimTemplates { // as the controller of a StatefulSet does
		spec["volumes"] = append(spec["volumes"].([]any),
			map[string]any{"name": claim.Metadata.Name, "persistentVolumeClaim": map[string]any{"claimName": "any"}})
	}
	change(spec)
	text, err := json.Marshal(pod)
	require.NoError(t, err)
	cmd := exec.Command("kubectl", "-n", "shoal", "create", "--dry-run=server", "-f", "-")
	cmd.Stdin = bytes.NewReader(text)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestManifests(t *testing.T) {
	need(t, "kubectl", "kube-apiserver")
	dir := workplace(t)
	startAPIServer(t, dir)
	require.NotContains(t, follow(t, dir, "Install"), "Warning")
	require.NoError(t, exec.Command("kubectl", "-n", "shoal", "create", "serviceaccount", "default").Run())

	templates := 0
	for _, o := range render(t, dir) {
		if o.Spec.Template == nil {
			continue
		}
		templates++
		out, err := admit(t, o, func(map[string]any) {})
		require.NoError(t, err, out)
		out, err = admit(t, o, func(spec map[string]any) { spec["securityContext"].(map[string]any)["runAsUser"] = 0 })
		require.Error(t, err, o.Metadata.Name)
		require.Contains(t, out, `violates PodSecurity "restricted`)
	}
	require.Equal(t, 5, templates)
}
