package backup

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sort"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// summaries returns a summary of the cluster's rows in the key range of each part.
func (r *restoring) summaries(ctx context.Context, parts []File) ([]backup.Summary, error) {
	spans, found := make([]keyrange.Range, len(parts)), make([]backup.Summary, len(parts))
	for i, p := range parts {
		spans[i] = keyrange.Range{Start: p.Start, End: p.End}
	}
	err := r.sum(ctx, spans, func(start []byte, s backup.Summary) error {
		found[partWith(parts, start)].Add(s)
		return nil
	})
	return found, err
}

// partWith returns the index of the part that contains a key.
func partWith(parts []File, key []byte) int {
	return sort.Search(len(parts), func(i int) bool { return bytes.Compare(parts[i].Start, key) > 0 }) - 1
}

// partsOf divides the key space at the keys where each backup of a chain begins a file, and returns the
// contents of the whole chain in each part.
func partsOf(chain []*Manifest) (parts []File) {
	for _, f := range chain[0].Files {
		begins := func(m *Manifest) bool {
			_, found := slices.BinarySearchFunc(m.Files, f.Start, func(g File, start api.Key) int {
				return bytes.Compare(g.Start, start)
			})
			return found
		}
		if slices.ContainsFunc(chain, func(m *Manifest) bool { return !begins(m) }) {
			continue
		}
		if n := len(parts); n > 0 {
			parts[n-1].End = f.Start
		}
		parts = append(parts, File{Start: f.Start})
	}
	for _, m := range chain {
		for _, f := range m.Files {
			p := &parts[partWith(parts, f.Start)]
			p.Lasting.Add(f.Lasting)
			p.Lasting.Remove(f.Replaced)
			p.Expiring.Add(f.Expiring)
		}
	}
	return parts
}

// totalOf returns the total of the rows in all parts.
func totalOf(parts []File) (total Total) {
	for _, p := range parts {
		total.Sum.Add(p.Lasting)
		total.Expiring.Add(p.Expiring)
	}
	return total
}

// compare returns an error if the cluster's contents differ from those of the backup. complete is set if none
// of the keys with a TTL can have expired yet.
func compare(got, want Total, complete bool) error {
	const why = "has a client written meanwhile? Delete the restored rows before another restore"
	switch {
	case got.Sum != want.Sum:
		return errors.Errorf("the cluster holds %s, and the backup %s: %s", got.Sum, want.Sum, why)
	case got.Expiring.Rows > want.Expiring.Rows || (complete || got.Expiring.Rows == want.Expiring.Rows) && got != want:
		return errors.Errorf("of the keys that expire, the cluster holds %s, and the backup %s: %s", got.Expiring,
			want.Expiring, why)
	}
	return nil
}

// firstDifference names the first part of the key space in which the cluster's contents differ from those of
// the backup.
func firstDifference(found []backup.Summary, parts []File, complete bool) string {
	for i, p := range parts {
		got, want := Total{found[i].Lasting, found[i].Expiring}, Total{p.Lasting, p.Expiring}
		if compare(got, want, complete) != nil {
			return fmt.Sprintf("the first difference is in the keys [%s, %s), with %d rows in the cluster and %d in the backup",
				p.Start, p.End, got.Rows+got.Expiring.Rows, want.Rows+want.Expiring.Rows)
		}
	}
	return "no part differs"
}
