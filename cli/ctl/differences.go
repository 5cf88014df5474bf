package ctl

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/consistency"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// difference is a consistency.Difference with keys as -o json prints them.
type difference struct {
	RegionID uint64              `json:"region_id"`
	StoreID  uint64              `json:"store_id"`
	PeerID   uint64              `json:"peer_id"`
	Found    time.Time           `json:"found"`
	Changed  time.Time           `json:"changed"`
	Outcome  consistency.Outcome `json:"outcome"`
	// The replica differs between these keys, in some of the parts that were compared. Without parts it is not
	// known where.
	StartKey  api.Key `json:"start_key"`
	EndKey    api.Key `json:"end_key"`
	Differing int     `json:"differing_parts"`
	Parts     int     `json:"parts"`
}

// showDifferences prints the replicas that differed, of one region or, if region is 0, of all.
func (o *options) showDifferences(ctx context.Context, cmd *cobra.Command, pd *pdapi.Client, region uint64) error {
	servers, err := findStatusServers(ctx, pd)
	if err != nil {
		return err
	}
	list, silent := servers.differences(ctx)
	list = slices.DeleteFunc(list, func(d difference) bool { return region != 0 && d.RegionID != region })
	if o.output == asTable && len(list) == 0 {
		if silent != nil {
			return silent
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), "no replica has differed from others since the start of its store")
		return err
	}
	f, err := borderFormOf(ctx, pd, form.Auto)
	if err != nil {
		return err
	}
	err = o.print(cmd.OutOrStdout(), list, func(t table.Writer) { differenceRows(t, f, list, pd.Now()) })
	if at := slices.IndexFunc(list, difference.remains); at >= 0 && err == nil {
		err = errors.Errorf("the replica of region %d on store %d still differs: %s", list[at].RegionID, list[at].StoreID,
			list[at].Outcome)
	}
	return cmp.Or(err, silent)
}

// remains reports whether the replica still has the data that differed.
func (d difference) remains() bool {
	ended := []consistency.Outcome{consistency.Rebuilt, consistency.Overwritten, consistency.Equal, consistency.Removed}
	return !slices.Contains(ended, d.Outcome)
}

// differences asks all stores, and returns the differences in the order in which they were found. The error
// names the stores that have not answered.
func (s statusServers) differences(ctx context.Context) ([]difference, error) {
	ctx, cancel := context.WithTimeout(ctx, answerOfStore)
	defer cancel()
	ids := slices.Sorted(maps.Keys(s.addresses))
	found, failed := make([][]consistency.Difference, len(ids)), make([]error, len(ids))
	var asking sync.WaitGroup
	for i, id := range ids {
		asking.Go(func() { failed[i] = s.call(ctx, http.MethodGet, id, consistency.DifferencesPath, &found[i]) })
	}
	asking.Wait()
	list, silent := []difference{}, []string(nil)
	for i := range ids {
		if failed[i] != nil {
			silent = append(silent, failed[i].Error())
		}
		for _, d := range found[i] {
			one := difference{
				RegionID: d.RegionID, StoreID: d.StoreID, PeerID: d.PeerID, Found: d.Found, Changed: d.Changed, Outcome: d.Outcome,
			}
			if d.Keys != nil {
				one.StartKey, one.EndKey = withoutVersion(d.Keys.Start), withoutVersion(d.Keys.End)
				one.Differing, one.Parts = d.Keys.Differing, d.Keys.Parts
			}
			list = append(list, one)
		}
	}
	slices.SortStableFunc(list, func(a, b difference) int {
		return cmp.Or(a.Found.Compare(b.Found), cmp.Compare(a.StoreID, b.StoreID))
	})
	if len(silent) > 0 {
		return list, errors.Errorf("the history is incomplete: %s", strings.Join(silent, "; "))
	}
	return list, nil
}

// withoutVersion returns the boundary at a stored key, which may have a timestamp at its end.
func withoutVersion(key []byte) []byte {
	if _, rest, err := keys.DecodeBytes(nil, key); err == nil && len(rest) == 8 {
		return key[:len(key)-len(rest)]
	}
	return key
}

func differenceRows(t table.Writer, f borderForm, list []difference, now time.Time) {
	head(t, "found", "region>", "store>", "from key", "to key", "parts>", "outcome")
	for _, d := range list {
		from, to, parts := "", "", ""
		if d.Parts > 0 {
			from, to = f.cell(d.StartKey, "first"), f.cell(d.EndKey, "last")
			parts = fmt.Sprintf("%d of %d", d.Differing, d.Parts)
		}
		outcome := string(d.Outcome)
		if took := d.Changed.Sub(d.Found); took > 0 {
			outcome += " after " + brief(took)
		}
		t.AppendRow(table.Row{brief(max(0, now.Sub(d.Found))) + " ago", d.RegionID, d.StoreID, from, to, parts, outcome})
	}
}
