//go:build e2e && linux

// Package kubernetes tests the manifests of etc/kubernetes without a Kubernetes cluster: an API server checks
// them, and network namespaces run their pods.
package kubernetes

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/shoal-kv/shoal/test/testkit/size"
)

const root = "../../.."

// object has the fields of a manifest that the tests use.
type object struct {
	Kind     string
	Metadata struct{ Name string }
	Data     map[string]string // of a ConfigMap
	Spec     struct {
		Replicas, MinReadySeconds int
		ServiceName               string
		Template                  json.RawMessage
		VolumeClaimTemplates      []struct{ Metadata struct{ Name string } }
	}
}

// need skips the test without full size and these programs.
func need(t *testing.T, programs ...string) {
	size.OnlyFull(t)
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%s is not installed; conda-forge has the packages kubernetes-client and kubernetes-server", program)
		}
	}
}

// render returns the objects that kustomize makes of a workplace.
func render(t *testing.T, dir string) (objects []object) {
	out, err := exec.Command("kubectl", "kustomize", dir+"/etc/kubernetes").Output()
	require.NoError(t, err)
	for text := range strings.SplitSeq(string(out), "\n---\n") {
		var o object
		require.NoError(t, yaml.Unmarshal([]byte(text), &o))
		objects = append(objects, o)
	}
	return objects
}

// follow runs the first block of a section of the manual in dir, and returns its output.
func follow(t *testing.T, dir, section string) string {
	page, err := os.ReadFile(root + "/docs/operate/kubernetes.md")
	require.NoError(t, err)
	_, text, _ := strings.Cut(string(page), "\n## "+section+"\n")
	_, text, _ = strings.Cut(text, "```sh\n")
	script, _, found := strings.Cut(text, "```")
	require.True(t, found, section)
	cmd := exec.Command("bash", "-eo", "pipefail", "-c", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

// workplace returns a directory with the manifests and the manual's certificates. It adds the standby to the
// resources, as the manual does at a second site.
func workplace(t *testing.T) string {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(filepath.Join(dir, "etc/kubernetes"), os.DirFS(root+"/etc/kubernetes")))
	list := filepath.Join(dir, "etc/kubernetes/kustomization.yaml")
	text, err := os.ReadFile(list)
	require.NoError(t, err)
	added := strings.Replace(string(text), "\nresources:\n", "\nresources:\n  - standby.yaml\n", 1)
	require.NoError(t, os.WriteFile(list, []byte(added), 0o600))
	follow(t, dir, "Certificates")
	return dir
}
