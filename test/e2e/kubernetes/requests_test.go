//go:build e2e && linux

package kubernetes

import (
	"os"
	"regexp"
	"strconv"
	"testing"

	"github.com/docker/go-units"
	"github.com/stretchr/testify/require"
)

// Kubernetes may put both gateways and the backup service on one node before it places that node's store and
// scheduler. They must still fit the node that the manual names, of which Kubernetes itself takes a quarter.
func TestThePodsFitTheStatedNodes(t *testing.T) {
	requests := regexp.MustCompile(`requests: \{cpu: "?(\d+)(m?)"?, memory: (\w+)\}`)
	var millicores, memory int64
	for _, pod := range []string{"store", "scheduler", "http", "http", "backup"} {
		text, err := os.ReadFile(root + "/etc/kubernetes/" + pod + ".yaml")
		require.NoError(t, err)
		found := requests.FindStringSubmatch(string(text))
		require.NotNil(t, found, pod)
		cpu, err := strconv.ParseInt(found[1], 10, 64)
		require.NoError(t, err)
		if found[2] == "" {
			cpu *= 1000
		}
		bytes, err := units.RAMInBytes(found[3] + "B")
		require.NoError(t, err)
		millicores, memory = millicores+cpu, memory+bytes
	}
	page, err := os.ReadFile(root + "/docs/operate/kubernetes.md")
	require.NoError(t, err)
	require.Contains(t, string(page), "2.5 cores and 8 GiB")
	require.LessOrEqual(t, millicores, int64(2500*3/4))
	require.LessOrEqual(t, memory, int64(8*units.GiB*3/4))
}
