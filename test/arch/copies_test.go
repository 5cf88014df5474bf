package arch

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// singles is code that the product has only once. Copies of it drift apart, and each lacks another case.
var singles = []struct {
	pattern, sample string
	// homes may have it, and use names what all other files use.
	homes []string
	use   string
}{
	{
		`func (?i:sleep|pause|wait)\(\w+ context\.Context, \w+ time\.Duration\)`,
		"func pause(ctx context.Context, d time.Duration) bool",
		[]string{"internal/wait"},
		"wait.Sleep",
	},
	{`\b(?:wait|pause|delay|backoff) = min\(2 ?\*`, "pause = min(2*pause, most)", nil, "wait.Backoff"},
	{`keyclient\.Commit\{`, "keyclient.Commit{Start: start}", nil, "keyclient.Txn"},
	{`map\[\w+\]\*grpc\.ClientConn`, "map[string]*grpc.ClientConn", []string{"rpc/conns.go"}, "rpc.Conns"},
	{`"configuration file %s"`, `"configuration file %s"`, []string{"kv/config/config.go"}, "config.Load"},
	{`toml:"allowed-hosts"`, `toml:"allowed-hosts"`, []string{"cli/daemon", "kv/config"}, "daemon.Security"},
	{
		`= (?:txnkv|rawkv|pd|tikv)\.New(?:PD)?Client`, "c, err := txnkv.NewClient(pd)",
		[]string{"client/rawclient"},
		"package rawclient",
	},
}

func TestNoCopies(t *testing.T) {
	for _, s := range singles {
		pattern := regexp.MustCompile(s.pattern)
		require.Regexp(t, pattern, s.sample)
		eachFile(t, func(name string, source []byte) {
			onFloor := floorOf(name) >= 0 || !strings.Contains(name, "/")
			product := onFloor && strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go")
			if product && !under(name, "sim") && !underAny(name, s.homes) && pattern.Match(source) {
				t.Errorf("%s has %q: use %s", name, pattern.Find(source), s.use)
			}
		})
	}
}
