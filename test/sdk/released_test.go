//go:build clients

package sdk

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/test/compat/promise"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// firstRelease is the first release with clients for Python and TypeScript.
const firstRelease = "0.6.0"

// building lets parallel tests share one build of a release's clients.
var building sync.Mutex

// releasedClients returns the clients of the earlier releases, by the releases' names.
func releasedClients(t *testing.T) map[string]clients {
	building.Lock()
	defer building.Unlock()
	all, found := feature.Releases(), map[string]clients{}
	first := slices.IndexFunc(all, func(r feature.Release) bool { return r.Name == firstRelease })
	for _, r := range all[first : len(all)-1] {
		found[r.Name] = clients(process.CachedBuild(t, r.Commit, "sdk", func(source, dir string) {
			require.NoError(t, os.CopyFS(dir, os.DirFS(filepath.Join(source, "sdk"))))
			shell(t, filepath.Join(dir, "typescript"), "npm ci && npm run build && npm prune --omit=dev")
		}))
	}
	return found
}

// publicNames lists what programs can name in both packages.
func (c clients) publicNames(t *testing.T) []string {
	python := succeeds(t, c.python(t, inCheckout(t, "test/sdk/testdata/names.py")))
	typescript := succeeds(t, exec.CommandContext(t.Context(), "node", inCheckout(t, "test/sdk/testdata/names.cjs"),
		inCheckout(t, "sdk/typescript/node_modules/typescript"), c.path("typescript/dist/src/index.d.ts")))
	return strings.Split(python+typescript, "\n")
}

func TestReleasedNamesStillExist(t *testing.T) {
	t.Parallel()
	present := presentClients(t).publicNames(t)
	for version, released := range releasedClients(t) {
		names := released.publicNames(t)
		require.Subset(t, names, []string{
			"python shoal.aio.Lock.token", "python shoal.DB.put(ttl=)", "python shoal.Row.key",
			"typescript Transaction.get", "typescript Options.keyspace",
		}, "the scripts must find each kind of name")
		t.Run(version, func(t *testing.T) { promise.Identifier.Check(t, names, present) })
	}
}
