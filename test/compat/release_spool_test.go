//go:build e2e

package compat

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/proto/feature"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// spool is a process of `shoal spool` with its queue in the directory of a cluster.
type spool struct {
	*process.Process
	c    *cluster
	addr string
}

// spoolCounts are the counts of rows that survive a restart.
type spoolCounts struct {
	Kept       uint64
	HandedOver uint64 `json:"handed_over"`
	Waiting    uint64
	Lost       map[string]uint64
}

// startSpool starts a spool that never gives up a row for its age, because the test data grows old.
func (c *cluster) startSpool(bin string) spool {
	s := spool{c: c, addr: process.FreeAddresses(c.t, 1)[0]}
	s.Process = process.Start(c.t, filepath.Join(c.t.TempDir(), "spool.log"), bin,
		"spool", "--pd", c.PD(), "--addr", s.addr, "--data-dir", filepath.Join(c.Dir, "spool"),
		"--max-age", "876000h", "--older", "write", "--write-timeout", "2s", "--retry-max-interval", "1s")
	c.wait("the spool answers", func() bool { _, ok := s.counts(); return ok })
	return s
}

func (s spool) counts() (counts spoolCounts, ok bool) {
	body, code := s.c.Request(http.MethodGet, "http://"+s.addr+"/status", "")
	return counts, code == http.StatusOK && json.Unmarshal(body, &counts) == nil
}

// keep sends rows, given as keys and values in turns, which the spool must keep.
func (s spool) keep(pairs ...string) {
	var rows strings.Builder
	for i := 0; i < len(pairs); i += 2 {
		fmt.Fprintf(&rows, "{\"key\": %q, \"value\": %q, \"encoding\": \"escaped\"}\n", pairs[i], pairs[i+1])
	}
	answer, code := s.c.Request(http.MethodPost, "http://"+s.addr+"/write?consistency=any", rows.String())
	require.Equal(s.c.t, http.StatusAccepted, code, "%s", answer)
}

// drainSpool runs a spool until no row waits, and lists its counts, its losers and the cluster's rows.
func (c *cluster) drainSpool(bin string) string {
	s := c.startSpool(bin)
	defer s.Stop()
	var counts spoolCounts
	c.wait("no row waits", func() (ok bool) {
		counts, ok = s.counts()
		return ok && counts.Waiting == 0
	})
	losers, err := os.ReadFile(filepath.Join(c.Dir, "spool", "losers.ndjson"))
	require.NoError(c.t, err)
	return fmt.Sprintf("kept %d, handed over %d, lost to newer values %d\nlosers\n%srows\n%s",
		counts.Kept, counts.HandedOver, counts.Lost["newer"], listRows(c.t, string(losers)), c.export())
}

// writeSpool writes a cluster and the queue of a spool that was killed in its second outage. The rows of the
// first one have ended, and those of the second one wait. In each, one row meets a newer value. The
// description is what the release itself makes of a copy of the data.
func writeSpool(t *testing.T, r feature.Release, dir string) string {
	bin := process.ReleaseBinary(t, r.Commit)
	c := start(t, bin, dir)
	run := c.runner(bin)
	run("kv", "put", "replaced", "old", "--txn")
	outage := func(name string, more ...string) {
		c.Scheduler.Stop()
		s := c.startSpool(bin)
		s.keep(name+"/contested", "older", name+"/twice", "first", name+"/binary", `\x00\xff`)
		s.keep(append(more, name+"/twice", "second", name+"/large", strings.Repeat(name, 2000))...)
		s.Kill()
		c.Scheduler.Start()
		c.WaitWhole()
		run("kv", "put", name+"/contested", "newer", "--txn")
	}
	outage("ended")
	c.drainSpool(bin)
	outage("waiting", "replaced", "new")
	c.kill()

	copied := t.TempDir()
	require.NoError(t, os.CopyFS(copied, os.DirFS(dir)))
	return start(t, bin, copied).drainSpool(bin)
}

func openSpool(t *testing.T, _ feature.Release, bin, dir, want string) {
	require.Equal(t, want, start(t, bin, dir).drainSpool(bin))
}
