package ctl

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func regionScanCommand(opts *options, f *forms) *cobra.Command {
	var limit int
	var prefix bool
	var in scope
	cmd := &cobra.Command{
		Use:     "scan [START [END]]",
		Aliases: []string{"range"},
		Short:   "Show the regions of a range, in the order of their keys",
		Example: `  shoal ctl region scan
  shoal ctl region scan user1 user2 --limit 10
  shoal ctl region scan --prefix user
  shoal ctl region scan --keyspace shop`,
		Args: cobra.MaximumNArgs(2), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 && cmd.Flags().Changed("limit") {
				return errors.Errorf("--limit is %d; it must be at least 1", limit)
			}
			span, err := f.span(args, prefix)
			if err != nil {
				return err
			}
			return opts.listRegions(cmd, f, &in, nil, func(ctx context.Context, pd *pdapi.Client) ([]api.Region, error) {
				space, err := keySpaceOf(ctx, pd)
				if err != nil {
					return nil, err
				}
				if span, err = in.span(ctx, opts, span); err != nil {
					return nil, err
				}
				return pd.RegionsBetween(ctx, space.boundary(span.Start), space.boundary(span.End), limit)
			})
		},
	}
	cmd.Flags().IntVar(&limit, "limit", 0, "`number` of regions to show at most (default: all)")
	cmd.Flags().BoolVar(&prefix, "prefix", false, "the keys that begin with START")
	in.flags(cmd)
	return cmd
}

// span parses the bounds of a range, or its prefix.
func (f *forms) span(args []string, prefix bool) (keyrange.Range, error) {
	if prefix {
		if len(args) != 1 {
			return keyrange.Range{}, errors.New("--prefix needs START, and nothing else")
		}
		r, err := f.parsePrefix(args[0])
		if err == nil && len(r.Start) == 0 {
			err = errors.New("the prefix " + unsetVariable)
		}
		return r, err
	}
	keys, err := f.parse(args)
	keys = append(keys, nil, nil)
	return keyrange.Range{Start: keys[0], End: keys[1]}, err
}

// order is a sort order of regions, with the scheduler's path for it.
type order struct {
	path   string
	figure func(r api.Region) uint64
	column *column
}

func epochColumn() *column {
	return &column{name: "epoch", value: func(r api.Region) string {
		return fmt.Sprintf("version %d, conf %d", r.Epoch.Version, r.Epoch.ConfVer)
	}}
}

// trafficColumn has a note about the age of its figures, because they do not yet contain the latest traffic.
func trafficColumn(name string, bytes func(r api.Region) uint64) *column {
	return &column{
		name: name, value: func(r api.Region) string { return bytesSize(float64(bytes(r))) },
		note: "as the leaders last reported it; they do so once a minute, so the latest minute may be missing",
	}
}

// orders returns the sort orders by name.
func orders() map[string]order {
	read := func(r api.Region) uint64 { return r.ReadBytes }
	written := func(r api.Region) uint64 { return r.WrittenBytes }
	return map[string]order{
		"size":    {"size", func(r api.Region) uint64 { return r.Size }, nil},
		"keys":    {"keys", func(r api.Region) uint64 { return r.Keys }, nil},
		"read":    {"readflow", read, trafficColumn("read>", read)},
		"write":   {"writeflow", written, trafficColumn("written>", written)},
		"confver": {"confver", func(r api.Region) uint64 { return r.Epoch.ConfVer }, epochColumn()},
		"version": {"version", func(r api.Region) uint64 { return r.Epoch.Version }, epochColumn()},
	}
}

// top returns the first regions of a scope in an order. The scheduler sorts only all regions.
func (s *scope) top(ctx context.Context, o *options, pd *pdapi.Client, by order, limit int) ([]api.Region, error) {
	if s.keyspace == "" {
		return pd.TopRegions(ctx, by.path, limit)
	}
	all, err := s.regions(ctx, o, pd)
	slices.SortStableFunc(all, func(a, b api.Region) int { return cmp.Compare(by.figure(b), by.figure(a)) })
	return all[:min(limit, len(all))], err
}

// orderNames returns the names in the order of the help texts.
func orderNames() []string { return []string{"size", "keys", "read", "write", "confver", "version"} }

func regionTopCommand(opts *options, f *forms) *cobra.Command {
	by, limit := "size", 16
	var in scope
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show the largest or the busiest regions",
		Long: `Show the largest or the busiest regions: size, keys, read or write (bytes in the last report of the leader), confver (changes of
peers) or version (splits and merges).`,
		Example: `  shoal ctl region top
  shoal ctl region top --by write --limit 5
  shoal ctl region top --by confver
  shoal ctl region top --keyspace shop`,
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			how, ok := orders()[by]
			if !ok {
				return errors.Errorf("--by is %q; it must be one of %s", by, strings.Join(orderNames(), ", "))
			}
			if limit < 1 {
				return errors.Errorf("--limit is %d; it must be at least 1", limit)
			}
			return opts.listRegions(cmd, f, &in, how.column, func(ctx context.Context, pd *pdapi.Client) ([]api.Region, error) {
				return in.top(ctx, opts, pd, how, limit)
			})
		},
	}
	cmd.Flags().StringVar(&by, "by", by, "`what` there is most of: size, keys, read, write, confver or version")
	cmd.Flags().IntVar(&limit, "limit", limit, "`number` of regions to show")
	in.flags(cmd)
	return cmd
}

// checks maps the commands' names for region problems to the scheduler's names.
func checks() map[string]string {
	return map[string]string{
		"miss-peer": "miss-peer", "extra-peer": "extra-peer", "down-peer": "down-peer", "pending-peer": "pending-peer",
		"learner-peer": "learner-peer",
		"offline-peer": "offline-peer", "empty": "empty-region", "oversized": "oversized-region",
		"undersized": "undersized-region", "unavailable": "unavailable", "under-replicated": "under-replicated",
	}
}

func regionCheckCommand(opts *options, f *forms) *cobra.Command {
	meanings := []string{
		"unavailable\ttoo many replicas are on stores that do not report",
		"under-replicated\thave fewer living replicas than the rules ask for",
		"miss-peer\thave fewer peers than the rules ask for", "extra-peer\thave more peers than the rules ask for",
		"down-peer\ttheir leader does not hear of a peer", "pending-peer\ta peer is catching up",
		"learner-peer\thave a peer that does not vote",
		"offline-peer\thave a peer on a store that is being drained", "empty\thold next to nothing",
		"oversized\tshould have been split",
		"undersized\tare small enough to be merged",
	}
	var long strings.Builder
	long.WriteString("Show the regions that are in some state, or without STATE how many are in each; none is a good answer:\n")
	for _, m := range meanings {
		name, meaning, _ := strings.Cut(m, "\t")
		fmt.Fprintf(&long, "\n  %-17s %s", name, meaning)
	}
	return &cobra.Command{
		Use:   "check [STATE]",
		Short: "Show the regions with problems",
		Long:  long.String(),
		Example: `  shoal ctl region check
  shoal ctl region check unavailable
  shoal ctl region check miss-peer
  shoal ctl region check down-peer
  shoal ctl region check empty -o json`,
		Args: cobra.MaximumNArgs(1), ValidArgsFunction: opts.complete(words(meanings...)),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return opts.countStates(cmd, meanings)
			}
			state, ok := checks()[strings.TrimSuffix(args[0], "-region")]
			if !ok {
				return errors.Errorf("%q is not a state; it must be one of %s", args[0],
					strings.Join(slices.Sorted(maps.Keys(checks())), ", "))
			}
			return opts.listRegions(cmd, f, new(scope), nil, func(ctx context.Context, pd *pdapi.Client) ([]api.Region, error) {
				return pd.CheckRegions(ctx, state)
			})
		},
	}
}

// stateCount is the number of regions in a state.
type stateCount struct {
	State   string `json:"state"`
	Regions int    `json:"regions"`
	Meaning string `json:"meaning"`
}

// countStates prints the number of regions in each state.
func (o *options) countStates(cmd *cobra.Command, meanings []string) error {
	return o.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
		var all []stateCount
		for _, m := range meanings {
			name, meaning, _ := strings.Cut(m, "\t")
			regions, err := pd.CheckRegions(ctx, checks()[name])
			if err != nil {
				return err
			}
			all = append(all, stateCount{State: name, Regions: len(regions), Meaning: meaning})
		}
		if err := o.headline(ctx, cmd.OutOrStdout(), pd); err != nil {
			return err
		}
		return o.print(cmd.OutOrStdout(), all, func(t table.Writer) {
			head(t, "state", "regions>", "which")
			for _, s := range all {
				t.AppendRow(table.Row{s.State, s.Regions, s.Meaning})
			}
		})
	})
}

func regionSiblingCommand(opts *options, f *forms) *cobra.Command {
	return &cobra.Command{
		Use:     "sibling ID",
		Short:   "Show the regions before and after one",
		Example: `  shoal ctl region sibling 12`,
		Args:    cobra.ExactArgs(1), ValidArgsFunction: opts.complete(regionIDs),
		RunE: regionsOf(opts, f, "region", (*pdapi.Client).Siblings),
	}
}

func regionStoreCommand(opts *options, f *forms) *cobra.Command {
	return &cobra.Command{
		Use:     "store ID",
		Short:   "Show the regions that have a replica on a store",
		Example: `  shoal ctl region store 1`,
		Args:    cobra.ExactArgs(1), ValidArgsFunction: opts.complete(storeIDs),
		RunE: regionsOf(opts, f, "store", (*pdapi.Client).RegionsOn),
	}
}

// regionsOf returns the function of a command that lists the regions of what its argument names.
func regionsOf(opts *options, f *forms, what string,
	get func(*pdapi.Client, context.Context, uint64) ([]api.Region, error),
) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		id, err := idArgument(args[0])
		if err != nil {
			return err
		}
		return opts.listRegions(cmd, f, new(scope), nil, func(ctx context.Context, pd *pdapi.Client) ([]api.Region, error) {
			regions, err := get(pd, ctx, id)
			return regions, unknown(err, what, id)
		})
	}
}
