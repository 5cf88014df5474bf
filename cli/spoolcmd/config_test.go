package spoolcmd

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestExtremeSettings(t *testing.T) {
	for flag, want := range map[string]string{
		"--pd=":                    "must be host:port",
		"--pd=scheduler":           "must be host:port",
		"--pd=a:2379,":             "must be host:port",
		"--pd=a:2379,http://b:1":   "",
		"--max-size=1023KiB":       "at least 1MiB",
		"--max-size=1000PiB":       "",
		"--max-age=-1s":            "at least 1ms",
		"--max-age=2562047h":       "",
		"--write-timeout=0":        "at least 1ms",
		"--retry-interval=0":       "at least 1ms",
		"--retry-interval=1h":      "", // above retry-max-interval
		"--batch-size=65MiB":       "between 1KiB and 64MiB",
		"--retry-concurrency=0":    "between 1 and 1000",
		"--retry-concurrency=1000": "",
	} {
		cmd := Command()
		require.NoError(t, cmd.ParseFlags([]string{flag}))
		if _, err := load("", cmd.Flags()); want == "" {
			require.NoError(t, err, flag)
		} else {
			require.ErrorContains(t, err, want, flag)
		}
	}
}
