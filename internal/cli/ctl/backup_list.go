package ctl

import (
	"context"
	"fmt"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/backup"
	"github.com/shoal-kv/shoal/internal/backup/storage"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/proto/registration"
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
}

func (s *shownInterval) fill(i *backup.Interval) {
	s.Data, s.From, s.Until, s.End = i.Backup.Data, i.From, i.Until, i.Until
	for _, f := range i.Backup.Files {
		s.Size += f.Size
	}
	if g := i.Gap(i.Until, backup.Selection{}); g != nil {
		s.Until, s.Gap = g.After, backup.DescribeGap(g)
	}
	if i.Changes != nil && i.Changes.Damage() != nil {
		s.Error = i.Changes.Damage().Error()
	}
}

// intervals describes the generations in a place, or the single backup there.
func intervals(ctx context.Context, place *storage.Place) (all []shownInterval, err error) {
	generations, err := backup.Generations(ctx, place, 0)
	if err != nil {
		return nil, err
	}
	if len(generations) == 0 {
		i, err := backup.OpenInterval(ctx, place, 0)
		if err != nil {
			return nil, err
		}
		s := shownInterval{State: "complete"}
		s.fill(i)
		return []shownInterval{s}, nil
	}
	for _, g := range generations {
		s := shownInterval{Generation: g.Name(), State: "complete"}
		switch {
		case !g.Expired.IsZero():
			s.State = "expired"
		case !g.Complete:
			s.State = "unfinished"
		case g.Checked:
			s.State = "good"
		}
		if g.Restorable() {
			i, err := backup.OpenInterval(ctx, place.Sub(g.Name()), g.Timestamp)
			switch {
			case storage.Interrupted(err):
				return nil, err
			case err != nil:
				s.State, s.Error = "unreadable", err.Error()
			default:
				s.fill(i)
			}
		}
		all = append(all, s)
	}
	return all, nil
}

// showList prints the moments that can be restored. It fails if a generation is damaged, after the list.
func (b *backups) showList(ctx context.Context, cmd *cobra.Command, place *storage.Place) error {
	all, err := intervals(ctx, place)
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
			t.AppendRow(table.Row{s.Generation, s.State, clockOf(s.From), clockOf(s.Until), bytesSize(float64(s.Size))})
		}
	})
	damaged, keyspaces := 0, false
	for _, s := range all {
		for _, text := range []string{s.Gap, s.Error} {
			if text != "" {
				warnOf(cmd, fmt.Sprintf("%s: %s", place.Sub(s.Generation), text))
			}
		}
		if keyspaces = keyspaces || s.Data == registration.KeyspaceData; s.Error != "" {
			damaged++
		}
	}
	if keyspaces {
		cmd.PrintErrln(rawKeysNote)
	}
	if err == nil && damaged > 0 {
		err = errors.Errorf("%s cannot be read completely", form.Count(damaged, "backup"))
	}
	return err
}
