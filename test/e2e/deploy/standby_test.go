//go:build e2e

package deploy

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

const standbyPage = "operate/standby.md"

// followStandbyPage runs all commands of the page, with the packaged unit: one standby takes over in a
// planned switch, and another one after the source is lost. The bucket is a directory, whose log advances
// each second.
func followStandbyPage(t *testing.T, bin string, m local) {
	source, place := process.StartCluster(t, bin, 1), filepath.Join(t.TempDir(), "backups")
	source.Run("ctl", "kv", "put", "--txn", "orders/1", "1")
	run(t, m, "shoal ctl backup --new-key /etc/shoal/backup.key")
	service := process.Start(t, place+".log", bin, "ctl", "--pd", source.PD(), "backup", place, "--every", "24h", "--log",
		"--crypter.key-file", m.dir+"/etc/backup.key")
	becomes(t, m, "cat "+service.Log, "is good")

	sections := make(map[string][]string)
	for _, b := range blocks(t, standbyPage) {
		sections[b.section] = append(sections[b.section], b.script)
	}
	setUp, lost, planned := sections["Set it up"], sections["The source is lost"], sections["A planned switch"]
	require.Equal(t, []int{3, 2, 2, 2}, []int{len(sections), len(setUp), len(lost), len(planned)})
	page, err := os.ReadFile("../../../docs/" + standbyPage)
	require.NoError(t, err)
	_, variables, _ := strings.Cut(string(page), "```ini\n")
	variables, _, _ = strings.Cut(variables, "```")
	const load = "set -a; . /etc/shoal/standby.env; set +a\n"
	begin := func() *process.Cluster {
		standby := process.StartCluster(t, bin, 1)
		here := strings.NewReplacer("s3://backups/shoal?endpoint=https://s3.example.com", place, "10.0.2.1:2379", standby.PD())
		require.NotRegexp(t, `s3:|\b10\.\d+\.`, here.Replace(variables), "an address that is not the test's")
		run(t, m, "cat >/etc/shoal/standby.env <<'END'\n"+here.Replace(variables)+"END")
		run(t, m, setUp[0])
		becomes(t, m, load+setUp[1], "The cluster is a standby of "+place+", and has its state of")
		return standby
	}
	tookOver := func(standby *process.Cluster) {
		run(t, m, lost[1])
		require.Equal(t, "2\n", standby.Run("ctl", "kv", "get", "orders/2"))
		standby.Run("ctl", "kv", "put", "orders/3", "3")
	}

	standby := begin()
	source.Run("ctl", "kv", "put", "orders/2", "2")
	require.Contains(t, planned[0], "10.0.1.1:2379")
	said := run(t, m, load+strings.ReplaceAll(planned[0], "10.0.1.1:2379", source.PD()))
	moment := regexp.MustCompile(`--at-least \d+`)
	require.Contains(t, run(t, m, load+moment.ReplaceAllString(planned[1], moment.FindString(said))), "accepts writes")
	tookOver(standby)

	standby = begin()
	for _, p := range append(source.Processes(), service) {
		p.Kill()
	}
	_, err = try(m, load+"shoal ctl promote")
	require.ErrorContains(t, err, "nothing is changed", "without the key")
	_, err = try(m, load+"shoal ctl backup --new-key other.key; shoal ctl promote --crypter.key-file other.key")
	require.ErrorContains(t, err, "nothing is changed", "with a wrong key")
	require.Contains(t, run(t, m, load+lost[0]), "accepts writes")
	tookOver(standby)
}
