package server_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/httpapi"
	"github.com/shoal-kv/shoal/scheduler/server"
)

var parameter = regexp.MustCompile(`\{[a-z_]+\}`)

// TestEveryRoute compares PD's whole list of routes with the scheduler's table: each is either served or has
// a reason.
func TestEveryRoute(t *testing.T) {
	t.Parallel()
	logger, _ := logTo(t)
	r := newRig(t, func(c *server.Config) { c.LogLevel, c.EnablePprof = logger.Level, true })
	text, err := os.ReadFile("testdata/routes.txt")
	require.NoError(t, err)
	used := map[string]bool{}
	served := 0
	for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
		method, path := "ANY", ""
		if rest, ok := strings.CutPrefix(strings.TrimSpace(line), `registerFunc(clusterRouter, "`); ok {
			path = strings.TrimSuffix(rest, `",`)
		} else {
			fields := strings.Fields(line)
			method, path = strings.ToUpper(fields[0]), strings.TrimPrefix(fields[1], "/pd/api/v1")
		}
		reason := ""
		for prefix := range httpapi.NotServed {
			if strings.HasPrefix(path, prefix) || strings.HasPrefix(method+" "+path, prefix) {
				reason = prefix
			}
		}
		ask := method
		switch {
		case strings.HasPrefix(path, "/admin/unsafe/") && !strings.HasSuffix(path, "/show"):
			ask = "POST"
		case ask == "ANY":
			ask = "GET"
		}
		if reason != "" {
			used[reason] = true
		}
		has := r.s.Serves(ask, "/pd/api/v1"+parameter.ReplaceAllString(path, "1"))
		if path == "/debug/pprof/zip" {
			has = false // all profiles share one handler, which does not know this profile
		}
		require.Equal(t, reason == "", has, "%s: served %v, in the list of those that are not %q", line, has, reason)
		if has {
			served++
		}
	}
	for prefix := range httpapi.NotServed {
		require.True(t, used[prefix], "no such route: %s", prefix)
	}
	require.Greater(t, served, 100)
}
