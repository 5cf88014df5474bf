package schedulercmd

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/rpc/authority"
)

func run(t *testing.T, args ...string) (out string, err error) {
	t.Helper()
	cmd := Command()
	var buf bytes.Buffer
	cmd.SetOut(&buf)
	cmd.SetErr(&buf)
	cmd.SetArgs(args)
	cmd.SilenceUsage = true
	err = cmd.Execute()
	return buf.String(), err
}

func file(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "scheduler.toml")
	require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

func TestFlagsOverrideTheFile(t *testing.T) {
	var opts options
	cmd := Command()
	flags := cmd.Flags()
	opts.configFile = file(t, `
name = "from-file"
client-urls = "http://127.0.0.1:1,http://127.0.0.1:2"
lease = 5
tso-save-interval = "2s"
[replication]
max-replicas = 5
[log]
level = "warn"
`)
	require.NoError(t, flags.Parse([]string{"--name", "from-flag", "--peer-urls", "http://127.0.0.1:3", "-L", "debug"}))
	cfg, err := opts.load(flags)
	require.NoError(t, err)
	require.Equal(t, "debug", cfg.Log.Level)

	s := cfg.Server()
	require.Equal(t, "from-flag", s.Name)
	require.Equal(t, "data/scheduler", s.DataDir)
	require.Equal(t, []string{"http://127.0.0.1:1", "http://127.0.0.1:2"}, s.ClientURLs)
	require.Empty(t, s.AdvertiseClientURLs, "the scheduler advertises what it listens on")
	require.Equal(t, []string{"http://127.0.0.1:3"}, s.PeerURLs)
	require.Equal(t, 5*time.Second, s.LeaderLease)
	require.Equal(t, 2*time.Second, s.TSOSaveInterval)
	require.Equal(t, 5, s.MaxReplicas)
}

func TestBadInputIsNamed(t *testing.T) {
	for text, want := range map[string]string{
		"nam = \"x\"":                          "unknown keys: nam",
		"name = \"\"":                          `name is ""`,
		"name = \"a=b\"":                       `name is "a=b"`,
		"data-dir = \"\"":                      "data-dir is empty",
		"client-urls = \"127.0.0.1:2379\"":     `client-urls has "127.0.0.1:2379"; each must be http://host:port`,
		"client-urls = \"http://a:1,\"":        `client-urls has ""`,
		"client-urls = \"https://a:1\"":        `client-urls has "https://a:1"; each must be http://`,
		"client-urls = \"http://0.0.0.0:1\"":   `advertise-client-urls is "0.0.0.0:1"; others cannot connect`,
		"peer-urls = \"http://a\"":             `peer-urls is "a"; it must be host:port`,
		"advertise-peer-urls = \"http://a:0\"": `advertise-peer-urls is "a:0"`,
		"memory-usage-limit = \"1MB\"":         "memory-usage-limit is 1MiB; it must be at least 64MiB, or 0 for no limit",
		"lease = 0":                            "lease is 0; it must be between 0.1 and 60",
		"lease = nan":                          "lease is NaN",
		"tso-save-interval = \"1ms\"":          "tso-save-interval is 1ms; it must be between 100ms and 1m0s",
		"[replication]\nmax-replicas = 0":      "replication.max-replicas is 0; it must be between 1 and 15",
		"[gc]\nlife-time = \"59s\"":            "gc.life-time is 59s; it must be at least 1m0s",
		"[log]\nlevel = \"loud\"":              `log.level: level "loud"`,
		"join = \"there\"":                     `join has "there"`,

		"join = \"http://a:1\"\ninitial-cluster = \"a=http://a:2\"":                            "join and initial-cluster are both given",
		"[security]\ncacert-path = \"/etc/ca.pem\"":                                            "either all three are set or none",
		"[security]\ncacert-path = \"/nowhere/ca.pem\"\ncert-path = \"/c\"\nkey-path = \"/k\"": "security.cacert-path: open /nowhere/ca.pem",
		"[security]\ncacert-path = \"/ca.pem\"":                                                `client-urls has "http://127.0.0.1:2379"; each must be https://host:port`,
	} {
		_, err := run(t, "--config-check", "--config", file(t, text))
		require.ErrorContains(t, err, want, text)
	}
	_, err := run(t, "--config", "/nowhere.toml")
	require.ErrorContains(t, err, "/nowhere.toml")
	_, err = run(t, "what")
	require.ErrorContains(t, err, "unknown command")
}

func TestConfigCheck(t *testing.T) {
	out, err := run(t, "--config-check")
	require.NoError(t, err)
	require.Equal(t, "config check successful\n", out)
	for text, want := range map[string]string{ // mistakes that need more than one key to detect
		"join = \"http://127.0.0.1:2379\"":              "the scheduler cannot join itself",
		"initial-cluster = \"s1=http://10.0.0.1:2380\"": "does not name this member, scheduler",
	} {
		_, err = run(t, "--config-check", "--config", file(t, text))
		require.ErrorContains(t, err, want)
	}
	_, err = run(t, "--config-check", "--log-file", file(t, "")+"/below a file")
	require.ErrorContains(t, err, "log.file.filename")
	_, err = run(t, "--config-check", "--force-new-cluster", "--data-dir", t.TempDir())
	require.ErrorContains(t, err, "goes on with the data of a scheduler that has run before, and there is none")
}

func TestVersion(t *testing.T) {
	out, err := run(t, "-V")
	require.NoError(t, err)
	require.Contains(t, out, "Release Version:")
}

// A scheduler that replaces one of PD starts with its file, and names what has no effect.
func TestFileOfPD(t *testing.T) {
	out, err := run(t, "--config-check", "--config", filepath.Join("testdata", "pd.toml"))
	require.NoError(t, err)
	require.Equal(t, "the configuration file has keys that have no effect here: dashboard, enable-prevote, "+
		"initial-cluster-state, log.disable-timestamp, log.file.log-rotate, metric, pd-server, "+
		"schedule; set those of [schedule] and [replication] with `shoal ctl config set`\nconfig check successful\n", out)
	c := DefaultConfig()
	require.NoError(t, c.Load(filepath.Join("testdata", "pd.toml")))
	require.EqualValues(t, []string{"zone", "host"}, c.Server().Schedule.LocationLabels)
	_, err = run(t, "--config-check", "--config", file(t, "[replication]\nisolation-level = 'zone'"))
	require.NoError(t, err)
	_, err = run(t, "--config-check", "--config", file(t, "[replication]\nisolation-level = 'site'"))
	require.ErrorContains(t, err, "replication.isolation-level is")
	_, err = run(t, "--config-check", "--config", file(t, "[schedul]\nleader-schedule-limit = 6"))
	require.ErrorContains(t, err, "unknown keys: schedul")
}

// The stop timeout of the systemd unit is longer than a scheduler takes to stop.
func TestTheUnitWaitsForTheStop(t *testing.T) {
	unit, err := os.ReadFile("../../etc/systemd/shoal-scheduler.service")
	require.NoError(t, err)
	limit := regexp.MustCompile("\nTimeoutStopSec=([0-9]+)\n").FindSubmatch(unit)
	require.NotNil(t, limit)
	seconds, err := strconv.Atoi(string(limit[1]))
	require.NoError(t, err)
	require.Greater(t, time.Duration(seconds)*time.Second, closeLimit)
}

func TestConfigCheckFindsAKeyThatEtcdCannotRead(t *testing.T) {
	a, err := authority.Open(t.TempDir())
	require.NoError(t, err)
	f, err := a.Issue("member", "127.0.0.1")
	require.NoError(t, err)
	args := []string{
		"--config-check", "--data-dir", t.TempDir(), "--client-urls", "https://127.0.0.1:1", "--peer-urls",
		"https://127.0.0.1:2", "--cacert", f.CA, "--cert", f.Cert, "--key", f.Key,
	}
	_, err = run(t, args...)
	require.NoError(t, err)
	key, err := os.ReadFile(f.Key)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(f.Key, append([]byte("\ufeff"), key...), 0o600))
	_, err = run(t, args...)
	require.ErrorContains(t, err, "without a byte-order mark")
}
