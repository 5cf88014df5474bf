package sim

import (
	"bufio"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// rewrite writes the corpus again. A seed's run changes with every change of the product, and only a
// developer can decide whether the change is intended.
var rewrite = flag.Bool("rewrite", false, "write the corpus' hashes as they are now")

// The tier sim runs the whole corpus.
func TestCorpusSample(t *testing.T) { runCorpus(t, 2) }

// runCorpus runs the first seeds of the corpus, and compares the runs with the recorded hashes.
func runCorpus(t *testing.T, seeds int) {
	const name = "testdata/corpus.txt"
	file, err := os.Open(name)
	require.NoError(t, err)
	var lines []string
	for scan := bufio.NewScanner(file); scan.Scan(); {
		lines = append(lines, scan.Text())
	}
	require.NoError(t, file.Close())
	for i, line := range lines {
		if strings.HasPrefix(line, "#") || line == "" {
			continue
		}
		if seeds--; seeds < 0 {
			break
		}
		var seed, hash uint64
		_, err := fmt.Sscanf(line, "%d %x", &seed, &hash)
		require.NoError(t, err, line)
		r := Run(Draw(seed), nil)
		require.NoError(t, r.Err())
		if *rewrite {
			fields := strings.SplitN(line, " ", 3)
			lines[i] = fmt.Sprintf("%d %016x %s", seed, r.Hash, fields[2])
			continue
		}
		require.Equal(t, fmt.Sprintf("%016x", hash), fmt.Sprintf("%016x", r.Hash),
			"seed %d is another run than it was: if the product was meant to change, `make sim-corpus` notes the new hash", seed)
	}
	if *rewrite {
		require.NoError(t, os.WriteFile(name, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	}
}
