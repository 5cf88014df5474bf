package ctl

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// regionCommand shows and changes regions. region_list.go finds regions; region_change.go and region_split.go
// change them.
func regionCommand(opts *options) *cobra.Command {
	var at keysFlag
	var in scope
	var f forms
	cmd := &cobra.Command{
		Use:   "region [ID]",
		Short: "Show the regions, find those that matter, and change them",
		Long: `Show all regions, one of them, or the one that holds a key, and change them.

The table of all regions names the store of each region's leader first, and what is wrong with the others. One region is
shown with its replicas, as their stores see them.`,
		Example: `  shoal ctl region
  shoal ctl region 2
  shoal ctl region --at hello
  shoal ctl region --at hello --keyspace shop
  shoal ctl region --at 6100ff --read-as hex --show-as hex
  shoal ctl region top --by write
  shoal ctl region check down-peer`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: opts.complete(regionIDs),
		RunE: func(cmd *cobra.Command, args []string) error {
			keys, err := at.parse(cmd, opts, &f)
			switch {
			case err != nil:
				return err
			case len(args) > 0 && (len(keys) > 0 || in.keyspace != ""):
				return errors.New("both an ID and --at or --keyspace; one of them selects the region")
			case len(args)+len(keys) == 0:
				return opts.listRegions(cmd, &f, &in, nil, func(ctx context.Context, pd *pdapi.Client) ([]api.Region, error) {
					return in.regions(ctx, opts, pd)
				})
			}
			return opts.ask(cmd, args, func(ctx context.Context, pd *pdapi.Client, id uint64) error {
				out, err := in.borderForm(ctx, opts, pd, f.out)
				if err != nil {
					return err
				}
				user, err := in.keys(ctx, opts, lastKey(keys))
				if err != nil {
					return err
				}
				region, err := oneRegion(ctx, pd, id, out.boundary(user[0]))
				if err != nil {
					return err
				}
				return showRegion(ctx, cmd.OutOrStdout(), opts, pd, region, out)
			})
		},
	}
	f.flags(cmd)
	at.add(cmd, "the region that holds this `key`", false)
	in.flags(cmd)
	cmd.AddCommand(
		regionScanCommand(opts, &f), regionTopCommand(opts, &f), regionCheckCommand(opts, &f), regionSiblingCommand(opts, &f),
		regionStoreCommand(opts, &f),
		splitCommand(opts, &f), mergeCommand(opts), scatterCommand(opts), transferLeaderCommand(opts),
	)
	return cmd
}

// regions returns the regions of the scope.
func (s *scope) regions(ctx context.Context, o *options, pd *pdapi.Client) ([]api.Region, error) {
	if s.keyspace == "" {
		return pd.Regions(ctx)
	}
	all, err := s.whole(ctx, o)
	if err != nil {
		return nil, err
	}
	space := keySpace{registration.KeyspaceData}
	return pd.RegionsBetween(ctx, space.boundary(all.Start), space.boundary(all.End), 0)
}

// oneRegion finds a region by its id, or by a key in the form of boundaries if the id is 0.
func oneRegion(ctx context.Context, pd *pdapi.Client, id uint64, key []byte) (api.Region, error) {
	if id != 0 {
		region, err := pd.Region(ctx, id)
		return region, unknown(err, "region", id)
	}
	return pd.RegionOf(ctx, key)
}

// column is an additional column of a table of regions.
type column struct {
	name  string
	value func(r api.Region) string
	note  string // printed below the table
}

// listRegions prints regions, with one more column if it is not nil.
func (o *options) listRegions(cmd *cobra.Command, f *forms, in *scope, more *column,
	find func(ctx context.Context, pd *pdapi.Client) ([]api.Region, error),
) error {
	return o.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
		regions, err := find(ctx, pd)
		if err != nil {
			return err
		}
		if o.output == asTable && len(regions) == 0 {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), "none")
			return err
		}
		out, err := in.borderForm(ctx, o, pd, f.out)
		if err != nil {
			return err
		}
		if o.output == asJSON {
			return o.print(cmd.OutOrStdout(), out.regions(regions), nil)
		}
		return o.print(cmd.OutOrStdout(), nil, func(t table.Writer) { regionRows(t, regions, out, more) })
	})
}

func regionRows(t table.Writer, regions []api.Region, f borderForm, more *column) {
	names := []string{"id>", "start", "end", "stores", "size>", "keys>"}
	if more != nil {
		names = append(names, more.name)
		t.SetCaption("%s", more.note)
	}
	head(t, names...)
	for _, r := range regions {
		row := table.Row{
			r.ID, f.cell(r.StartKey, "first"), f.cell(r.EndKey, "last"), rows(places(r), longestPlaces),
			mebibytes(r.Size), r.Keys,
		}
		if more != nil {
			row = append(row, more.value(r))
		}
		t.AppendRow(row)
	}
}

// places names the stores of a region's peers, the leader's first, each with its note.
func places(r api.Region) []string {
	leader, lead := "no leader", uint64(0)
	if r.Leader != nil && r.Leader.ID != 0 {
		leader, lead = fmt.Sprintf("%d", r.Leader.StoreID), r.Leader.ID
	}
	all := []string{leader}
	for _, p := range r.Peers {
		if p.ID == lead {
			continue
		}
		word := fmt.Sprint(p.StoreID)
		if note := peerNote(r, p); note != "" {
			word += " (" + note + ")"
		}
		all = append(all, word)
	}
	return all
}

// peerNote describes a peer's role or problem; empty for a healthy voter.
func peerNote(r api.Region, p api.Peer) string {
	var notes []string
	switch p.RoleName { // short, because a peer and its successor share a table line during a replacement
	case "", "Voter":
	case "IncomingVoter":
		notes = append(notes, "joining")
	case "DemotingVoter":
		notes = append(notes, "leaving")
	default:
		notes = append(notes, strings.ToLower(p.RoleName))
	}
	for _, d := range r.Down {
		if d.Peer.ID == p.ID {
			notes = append(notes, "down "+brief(time.Duration(d.Seconds)*time.Second))
		}
	}
	for _, q := range r.Pending {
		if q.ID == p.ID {
			notes = append(notes, "pending")
		}
	}
	return strings.Join(notes, ", ")
}

// showRegion prints the scheduler's view of a region, and the stores' view of its replicas.
func showRegion(ctx context.Context, w io.Writer, opts *options, pd *pdapi.Client, region api.Region,
	out borderForm,
) error {
	servers, err := findStatusServers(ctx, pd)
	if err != nil {
		return err
	}
	replicas := servers.replicas(ctx, region)
	for _, r := range replicas {
		r.Closed.nameKey(out)
	}
	if opts.output != asTable {
		return opts.print(w, struct {
			shownRegion
			Replicas []replica `json:"replicas"`
		}{out.region(region), replicas}, nil)
	}
	if err := opts.print(w, nil, func(t table.Writer) {
		regionFacts(t, region, out)
		if leader := leaderOf(replicas); leader != nil && leader.Closed != nil {
			facts(t, "readable without the leader", leader.Closed.String())
		}
	}); err != nil {
		return err
	}
	return opts.print(w, nil, func(t table.Writer) { replicaRows(t, region, replicas) })
}

func regionFacts(t table.Writer, r api.Region, f borderForm) {
	facts(t, "region", r.ID)
	t.AppendRow(table.Row{"start", f.show(r.StartKey, "'")}) // facts would break a long key into lines
	t.AppendRow(table.Row{"end", f.show(r.EndKey, "'")})
	facts(t,
		"epoch", fmt.Sprintf("version %d, conf version %d", r.Epoch.Version, r.Epoch.ConfVer),
		"stores", list(places(r)),
		"size", mebibytes(r.Size),
		"keys", fmt.Sprintf("about %d", r.Keys),
		"written", fmt.Sprintf("%s, %s in the last report", bytesSize(float64(r.WrittenBytes)),
			form.Count(r.WrittenKeys, "key")),
		"read", fmt.Sprintf("%s, %s", bytesSize(float64(r.ReadBytes)), form.Count(r.ReadKeys, "key")),
	)
}
