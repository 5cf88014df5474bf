package ctl

import (
	"context"
	"fmt"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/services/backup"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// shownInterval is a row of `backup --list`.
type shownInterval struct {
	// Generation is empty for a single backup.
	Generation string `json:"generation,omitempty"`
	// State is good, complete (not read back by a schedule), unfinished, expired or unreadable.
	State string            `json:"state"`
	Data  registration.Data `json:"data,omitempty"`
	// From and Until are the timestamps between which each moment can be restored. End is the end of the log,
	// which is later than Until after a gap.
	From  uint64 `json:"from,omitempty"`
	Until uint64 `json:"until,omitempty"`
	End   uint64 `json:"end,omitempty"`
	Gap   string `json:"gap,omitempty"`
	// Size is that of the full backup as it is stored.
	Size  int64  `json:"size,omitempty"`
	Error string `json:"error,omitempty"`
	// gapWarning is Gap without the keys.
	gapWarning string
}

func (s *shownInterval) fill(i *backup.Interval) {
	s.Data, s.From, s.Until, s.End = i.Backup.Data, i.From, i.Until, i.Until
	for _, f := range i.Backup.Files {
		s.Size += f.Size
	}
	if g := i.Gap(i.Until, backup.Selection{}); g != nil {
		s.Until, s.Gap, s.gapWarning = g.After, backup.LocateGap(g), backup.DescribeGap(g)
	}
	if i.Changes != nil && i.Changes.Damage() != nil {
		s.Error = i.Changes.Damage().Error()
	}
}

// intervals describes the generations in a place, or the single backup there.
func intervals(ctx context.Context, place *storage.Place, generations []*backup.Generation,
) (all []shownInterval, err error) {
	if len(generations) == 0 {
		i, err := backup.OpenInterval(ctx, place, 0)
		if err != nil {
			return nil, err
		}
		s := shownInterval{State: "complete"}
		s.fill(i)
		return []shownInterval{s}, nil
	}
	for _, listed := range generations {
		g := *listed // a copy, so that the manifests and logs of all generations are not in memory together
		if err := g.Open(ctx); err != nil {
			return nil, err
		}
		s := shownInterval{Generation: g.Name(), State: "complete"}
		switch {
		case !g.Expired.IsZero():
			s.State = "expired"
		case g.Err != nil:
			s.State, s.Error = "unreadable", g.Err.Error()
		case !g.Finished():
			s.State = "unfinished"
		case g.Checked:
			s.State = "good"
		}
		if g.Interval != nil {
			s.fill(g.Interval)
		}
		all = append(all, s)
	}
	return all, nil
}

// showList prints the moments that can be restored. It fails if a generation is damaged, after the list.
func (b *backups) showList(ctx context.Context, cmd *cobra.Command, place *storage.Place) error {
	catalog, err := backup.OpenCatalog(ctx, place, 0)
	if err != nil {
		return err
	}
	catalog = sinceEncryption(cmd, place, catalog)
	all, err := intervals(ctx, place, catalog.Generations)
	if err != nil {
		return err
	}
	err = b.print(cmd.OutOrStdout(), all, func(t table.Writer) {
		head(t, "generation", "state", "from", "until", "size")
		for _, s := range all {
			if s.From == 0 {
				t.AppendRow(table.Row{s.Generation, s.State})
				continue
			}
			t.AppendRow(table.Row{s.Generation, s.State, form.TimeOf(s.From), form.TimeOf(s.Until), bytesSize(float64(s.Size))})
		}
	})
	damaged, keyspaces := 0, false
	for _, s := range all {
		for _, text := range []string{s.gapWarning, s.Error} {
			if text != "" {
				warnOf(cmd, fmt.Sprintf("%s: %s", place.Sub(s.Generation), text))
			}
		}
		if keyspaces = keyspaces || s.Data == registration.KeyspaceData; s.Error != "" {
			damaged++
		}
	}
	if b.output != asJSON {
		previewLatest(ctx, cmd, catalog)
	}
	if keyspaces {
		cmd.PrintErrln(rawKeysNote)
	}
	if err == nil && damaged > 0 {
		err = errors.Errorf("%s cannot be read completely", form.Count(damaged, "backup"))
	}
	return err
}

// sinceEncryption returns a catalog without the plaintext generations that precede the encrypted ones, and
// names those.
func sinceEncryption(cmd *cobra.Command, place *storage.Place, catalog *backup.Catalog) *backup.Catalog {
	since, earlier := catalog.SinceEncryption()
	for _, g := range earlier {
		warnOf(cmd, fmt.Sprintf("%s is older than the encrypted generations, and is left out because it is plaintext: "+
			"to list, check or restore it, give this path and no key", place.Sub(g.Name())))
	}
	return since
}

// previewLatest prints for each cluster what a restore without --until would do.
func previewLatest(ctx context.Context, cmd *cobra.Command, catalog *backup.Catalog) {
	for _, id := range catalog.Clusters() {
		chosen, err := catalog.Of(id).Preview(ctx, latestRequest())
		if err != nil {
			warnOf(cmd, "a restore of the latest moment fails: "+err.Error())
			continue
		}
		cmd.PrintErrln("note: a restore of the latest moment loads " + describeChoice(chosen))
	}
}
