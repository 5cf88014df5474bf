//go:build clients

package clients

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// The kinds of keys.
const raw, txn = "raw", "txn"

// slots is the number of parts of a space. The two halves of the slots are never in the same region.
const slots = 4

// space is the range of keys in which one client runs one workload.
type space struct {
	language
	cluster *cluster
	kind    string
}

func (s *space) String() string { return s.name + " " + s.kind }

func (s *space) key(slot int, name string) string { return fmt.Sprintf("%s/%d/%s", s.name, slot, name) }

// bounds returns the start and the end of the space.
func (s *space) bounds() []string { return []string{s.key(0, ""), s.key(slots, "")} }

// mayWriteSeveral reports whether the client may send commits and batches of writes now.
func (s *space) mayWriteSeveral() bool { return !s.dropsFailedLookups || !s.cluster.noScheduler.Load() }

// ctl runs a command for the keys of the space, and returns its JSON.
func (s *space) ctl(args ...string) []byte {
	if s.keyspace != "" {
		args = append(args, "--keyspace", s.keyspace)
	}
	args = append(args, "--txn="+strconv.FormatBool(s.kind == txn))
	return s.cluster.ctl(append(args, "-o", "json")...)
}

// stored returns all rows as another client reads them: shoal ctl uses client-go.
func (s *space) stored() rows {
	var list []struct{ Key, Value string }
	require.NoError(s.cluster.t, json.Unmarshal(s.ctl("kv", "scan", "--prefix", s.name+"/", "--limit", "10000"), &list))
	all := make(rows)
	for _, row := range list {
		all[row.Key] = row.Value
	}
	return all
}

// region returns the ID of the region in which a slot begins.
func (s *space) region(slot int) string {
	var r process.Region
	require.NoError(s.cluster.t, json.Unmarshal(s.ctl("region", "--at", s.key(slot, "")), &r))
	return strconv.FormatUint(r.ID, 10)
}

// split makes a region begin at a slot.
func (s *space) split(slot int) {
	s.ctl("region", "split", s.region(slot), s.key(slot, ""))
	s.cluster.awaitRegions()
}

// merge undoes split.
func (s *space) merge(slot int) {
	s.cluster.ctl("region", "merge", s.region(slot), s.region(slot-1), "--wait")
}
