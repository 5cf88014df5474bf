//go:build e2e

package main

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
)

// mark is in every key and value. It has the length of a group of memcomparable keys, which begin with it.
const mark = "zqxjMARK"

// TestDebugZip collects a cluster whose logs show everything, and whose keys are at the boundaries of regions
// and in the names of placement rules. The archive has all parts, and no user's data. The cluster for
// transactions also has errors about keys, and its logs must mark each key.
func TestDebugZip(t *testing.T) {
	for kind, tc := range map[string]struct {
		playground, first []string
		redaction         string
	}{
		"raw keys":              {nil, []string{"--txn=false"}, "off"},
		"transactions with TLS": {[]string{"--tls"}, []string{"--txn"}, "marker"},
	} {
		t.Run(kind, func(t *testing.T) {
			dir := t.TempDir()
			common := fmt.Sprintf("log.level = \"debug\"\nsecurity.redact-info-log = %q\n", tc.redaction)
			settings := filepath.Join(dir, "all.toml")
			require.NoError(t, os.WriteFile(settings, []byte(common), 0o600))
			profiled := filepath.Join(dir, "store.toml")
			store := common + "server.enable-pprof = true\nslow-log-threshold = \"100ms\"\n"
			require.NoError(t, os.WriteFile(profiled, []byte(store), 0o600))
			c := startCluster(t, filepath.Join(dir, "cluster"), append(tc.playground, "--kv.config", profiled, "--pd.config",
				settings)...)
			ctl := c.ctl()
			fillMarked(t, ctl, tc.first)
			if tc.redaction == "marker" {
				provokeErrors(t, c, filepath.Join(dir, "cluster", "tls"))
			}
			pid, err := strconv.Atoi(c.waitFor(`store-3 +│ +(\d+) │`)[1])
			require.NoError(t, err)
			require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
			c.waitFor(`store-3 \(pid \d+\) died`)

			file := filepath.Join(dir, "debug.zip")
			var has struct {
				Files   int `json:"files"`
				Missing []struct {
					Of    string   `json:"of"`
					Files []string `json:"files"`
					Why   string   `json:"why"`
				} `json:"missing"`
			}
			out, err := ctl("debug", "zip", file, "--cpu-profile", "1s", "--heap-profile", "-o", "json").Output()
			require.NoError(t, err)
			require.NoError(t, json.Unmarshal(out, &has))
			content := unzip(t, file)
			require.Len(t, content, has.Files)
			for _, name := range []string{
				"summary.json", "cluster/health.json", "cluster/operators-ended.json", "scheduler-scheduler/config.json",
				"scheduler-scheduler/log.txt", "scheduler-scheduler/metrics.txt", "store-?/config.json", "store-?/log.txt",
				"store-?/stacks.txt", "store-?/metrics.txt", "store-?/regions.ndjson", "store-?/heap.pprof", "store-?/cpu.pprof",
			} {
				requireFiles(t, content, name)
			}
			require.Len(t, has.Missing, 2, "the scheduler's profiles, and a store: %s", out)
			require.Contains(t, string(out), "it takes enable-pprof = true")
			require.Contains(t, string(out), "connection refused")
			requireUnmarked(t, content)
			log, err := os.ReadFile(filepath.Join(dir, "cluster", "scheduler.log"))
			require.NoError(t, err)
			require.Contains(t, strings.ToLower(string(log)), hex.EncodeToString([]byte(mark)), "there is something to hide")
			requireOrderedBoundaries(t, content["cluster/regions.ndjson"])

			out, err = ctl("debug", "zip", file).CombinedOutput()
			require.Error(t, err)
			require.Contains(t, string(out), "debug.zip exists; --overwrite replaces it")
			c.stop()
			if tc.redaction == "marker" {
				requireMarkedLogs(t, filepath.Join(dir, "cluster"))
			}
		})
	}
}

// ctl returns a function that makes commands for the cluster, with a client's certificate if it needs one.
func (c *cluster) ctl() func(args ...string) *exec.Cmd {
	var env []string
	if m := regexp.MustCompile(`(?m)^  export (SHOAL_CACERT=.+)$`).FindStringSubmatch(c.printed()); m != nil {
		env = strings.Fields(m[1])
	}
	return func(args ...string) *exec.Cmd {
		cmd := shoal(append([]string{"ctl", "--pd", c.pd}, args...)...)
		cmd.Env = append(cmd.Env, env...)
		return cmd
	}
}

// fillMarked writes keys and values, and uses keys in all other requests after which a process keeps them.
func fillMarked(t *testing.T, command func(args ...string) *exec.Cmd, first []string) {
	ctl := func(args ...string) string {
		out, err := command(args...).Output()
		require.NoError(t, err, args)
		return string(out)
	}
	for i := range 3 {
		ctl(slices.Concat([]string{"kv", "put", fmt.Sprintf("%s%d", mark, i), mark + " value"}, first)...)
		first = nil
	}
	var regions []api.Region
	require.NoError(t, json.Unmarshal([]byte(ctl("region", "-o", "json")), &regions))
	last := fmt.Sprint(regions[len(regions)-1].ID)
	ctl("region", "split", last, mark+"3", mark+"5")
	ctl("operator", "add", "split-region", last, "--key", mark+"7", "--wait")
	ctl("placement", "replicas", "--prefix", mark, "1")
}

// unzip returns the files of an archive; compressed profiles are unpacked.
func unzip(t *testing.T, file string) map[string][]byte {
	z, err := zip.OpenReader(file)
	require.NoError(t, err)
	defer z.Close()
	content := make(map[string][]byte)
	for _, f := range z.File {
		var r io.Reader
		r, err = f.Open()
		require.NoError(t, err)
		if strings.HasSuffix(f.Name, ".pprof") {
			r, err = gzip.NewReader(r)
			require.NoError(t, err)
		}
		content[f.Name], err = io.ReadAll(r)
		require.NoError(t, err)
	}
	return content
}

// requireFiles looks for a file of the cluster or of its scheduler, or for one of both stores that run.
func requireFiles(t *testing.T, content map[string][]byte, pattern string) {
	found := 0
	for name, text := range content {
		if ok, err := path.Match(pattern, name); ok && len(text) > 0 {
			require.NoError(t, err)
			found++
		}
	}
	require.Equal(t, 1+strings.Count(pattern, "?"), found, pattern)
}

// requireUnmarked looks for the mark in all forms in which Go programs write bytes.
func requireUnmarked(t *testing.T, content map[string][]byte) {
	digits := hex.EncodeToString([]byte(mark))
	forms := []string{mark, digits, strings.Trim(fmt.Sprint([]byte(mark)), "[]"), "PRIVATE KEY", "BEGIN CERTIFICATE"}
	// These are the escapes of its first bytes.
	forms = append(forms, `\x7a\x71\x78\x6a`, `\172\161\170\152`, "%7a%71%78%6a")
	for shift := range 3 { // base64 writes three bytes as four characters
		code := base64.StdEncoding.EncodeToString([]byte("xxx"[:shift] + mark))
		forms = append(forms, code[(shift*8+5)/6:len(code)-4])
	}
	for name, text := range content {
		for _, form := range forms {
			at := bytes.Index(bytes.ToLower(text), []byte(strings.ToLower(form)))
			require.Negative(t, at, "%s has %s: %s", name, form, text[max(0, at-200):min(len(text), max(0, at)+100)])
		}
	}
}

// requireOrderedBoundaries checks that the regions' boundaries are told apart and keep their order. The
// scheduler may not have heard of each part of a region that was just split.
func requireOrderedBoundaries(t *testing.T, regions []byte) {
	last := 0
	for _, b := range regexp.MustCompile(`"start_key":"key-(\d+)"`).FindAllSubmatch(regions, -1) {
		boundary, err := strconv.Atoi(string(b[1]))
		require.NoError(t, err)
		require.Greater(t, boundary, last)
		last = boundary
	}
	require.GreaterOrEqual(t, last, 3)
}
