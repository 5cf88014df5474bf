//go:build clients

package sdk

import (
	"flag"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

var measure = flag.Bool("measure", false, "compare the clients' processor time with that of their first release")

// These programs print the microseconds of processor time for a get, in the second of two rounds.
const (
	pythonGets = `
import asyncio, shoal, sys, time
async def main(blocking):
    db = (shoal if blocking else shoal.aio).connect(sys.argv[1])
    for _ in range(2):
        began = time.process_time()
        for _ in range(250):
            assert db.get("key") if blocking else await db.get("key")
    print(round((time.process_time() - began) * 1e6 / 250))
asyncio.run(main(sys.argv[2] == "python"))`
	typescriptGets = `
const db = (await import(process.argv[2])).connect(process.argv[1]);
let used;
for (let round = 0; round < 2; round++) {
  const began = process.cpuUsage();
  for (let i = 0; i < 2000; i++) await db.get("key");
  used = process.cpuUsage(began);
}
console.log(String(Math.round((used.user + used.system) / 2000)));`
)

func TestAGetCostsHalfOfWhatItDidAtFirst(t *testing.T) {
	if !*measure {
		t.Skip("runs only on request")
	}
	c := process.StartCluster(t, process.Binary(t), 1)
	g := startGateway(t, c)
	succeeds(t, c.Command("ctl", "kv", "put", "key", strings.Repeat("v", 100), "--txn"))
	for _, language := range overHTTP {
		var costs [2][]int
		for range 7 {
			for i, packages := range []clients{releasedClients(t)[firstRelease], presentClients(t)} {
				cmd := packages.python(t, "-c", pythonGets, g.url, language)
				if language == "typescript" {
					index := packages.path("typescript/dist/src/index.js")
					cmd = exec.CommandContext(t.Context(), "node", "--input-type=module", "-e", typescriptGets, g.url, index)
				}
				cost, err := strconv.Atoi(strings.TrimSpace(succeeds(t, cmd)))
				require.NoError(t, err)
				costs[i] = append(costs[i], cost)
				slices.Sort(costs[i])
			}
		}
		t.Logf("%s: %d µs in %s, and %d µs now", language, costs[0], firstRelease, costs[1])
		assert.LessOrEqual(t, 2*costs[1][3], costs[0][3], language)
	}
}
