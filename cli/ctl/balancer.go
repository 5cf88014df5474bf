package ctl

import (
	"context"
	stderrors "errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// balancerMeanings describes each balancer.
func balancerMeanings() map[string]string {
	return map[string]string{
		api.BalanceLeader: "spreads leaders over the stores",
		api.BalanceRegion: "spreads data over the stores",
		api.HotRegion:     "spreads what is read and written much",
		api.EvictLeader:   "lets a store lead nothing; needs STORE",
		api.GrantLeader:   "lets a store lead all that it can; needs STORE",
		api.GatherLeader:  "keeps leaders together until their store is short of CPU",
		api.EvictSlow:     "lets a store that became slow lead nothing",
		api.ShuffleLeader: "moves leaders at random, for tests",
		api.ShuffleRegion: "moves peers at random, for tests",
	}
}

// balancerName adds the suffix that all names have, if the user left it out.
func balancerName(word string) string {
	if word == "all" || strings.HasSuffix(word, "-scheduler") || strings.Contains(word, "-scheduler-") {
		return word
	}
	return word + "-scheduler"
}

// balancerCommand shows and changes the balancers, which move peers and leaders between stores.
func balancerCommand(opts *options) *cobra.Command {
	var long strings.Builder
	long.WriteString("Balancers look at stores, and move peers and leaders between them:\n")
	for _, name := range slices.Sorted(maps.Keys(balancerMeanings())) {
		fmt.Fprintf(&long, "\n  %-30s %s", name, balancerMeanings()[name])
	}
	long.WriteString("\n\nThe -scheduler at the end can be left out. Balancers that are added or removed stay so; a pause ends when another\nmember of the scheduler group leads.")
	cmd := &cobra.Command{
		Use:   "balancer",
		Short: "Show, start, stop and pause the balancers",
		Long:  long.String(),
		Example: `  shoal ctl balancer show
  shoal ctl balancer add evict-leader 1
  shoal ctl balancer remove evict-leader
  shoal ctl balancer pause balance-region 10m`,
		Args: onlySubcommands, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: help,
	}
	cmd.AddCommand(
		balancerShowCommand(opts), balancerAddCommand(opts), balancerRemoveCommand(opts), balancerPauseCommand(opts),
		balancerResumeCommand(opts),
		balancerConfigCommand(opts),
	)
	return cmd
}

// runningBalancers offers the names of the running balancers.
func runningBalancers(ctx context.Context, pd *pdapi.Client) ([]string, error) {
	return pd.Schedulers(ctx, "")
}

// knownBalancers offers the names of all balancers.
func knownBalancers(context.Context, *pdapi.Client) ([]string, error) {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(balancerMeanings())) {
		list = append(list, cobra.CompletionWithDesc(name, balancerMeanings()[name]))
	}
	return list, nil
}

// unknownBalancer replaces the scheduler's error 404 by one that names the commands to list and to start
// balancers.
func (o *options) unknownBalancer(err error, name string) error {
	var refused *pdapi.Error
	if stderrors.As(err, &refused) && refused.Code == http.StatusNotFound {
		return errors.Errorf("no balancer %s runs; %s lists those that do, %s starts one", name, o.ctl("balancer show"),
			o.ctl("balancer add NAME"))
	}
	return err
}

// shownBalancer is a balancer for display.
type shownBalancer struct {
	api.Diagnosis
	Stores []uint64 `json:"stores,omitempty"`
}

func balancerShowCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:     "show",
		Short:   "Show the balancers that run, and why an idle one is idle",
		Example: `  shoal ctl balancer show`,
		Args:    cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				list, err := shownBalancers(ctx, pd)
				if err != nil {
					return err
				}
				if err := opts.headline(ctx, cmd.OutOrStdout(), pd); err != nil {
					return err
				}
				return opts.print(cmd.OutOrStdout(), list, func(t table.Writer) { balancerRows(t, list) })
			})
		},
	}
}

func shownBalancers(ctx context.Context, pd *pdapi.Client) ([]shownBalancer, error) {
	names, err := pd.Schedulers(ctx, "")
	if err != nil {
		return nil, err
	}
	list := []shownBalancer{}
	for _, name := range names {
		diagnosis, err := pd.Diagnose(ctx, name)
		if err != nil {
			return nil, err
		}
		cfg, err := pd.BalancerConfig(ctx, name)
		if err != nil {
			return nil, err
		}
		list = append(list, shownBalancer{diagnosis, slices.Sorted(maps.Keys(cfg.Stores))})
	}
	return list, nil
}

func balancerRows(t table.Writer, all []shownBalancer) {
	const widest = 42
	head(t, "balancer", "stores", "state", "what it does, or why it does nothing")
	for _, s := range all {
		does := s.Summary
		if does == "" {
			does = balancerMeanings()[s.Name]
		}
		state := s.Status
		switch state {
		case "pending":
			state = "idle"
		case "scheduling":
			state = "at work"
		}
		t.AppendRow(table.Row{s.Name, list(s.Stores), state, wrap(does, widest)})
	}
}

func balancerAddCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "add NAME [STORE...]",
		Short: "Start a balancer",
		Example: `  shoal ctl balancer add evict-leader 1
  shoal ctl balancer add shuffle-leader`,
		Args: cobra.MinimumNArgs(1), ValidArgsFunction: opts.completeMany(knownBalancers, storeIDs),
		RunE: func(cmd *cobra.Command, args []string) error {
			name := balancerName(args[0])
			stores, err := idArguments(args[1:])
			if err != nil {
				return err
			}
			needsStores := name == api.EvictLeader || name == api.GrantLeader
			switch _, known := balancerMeanings()[name]; {
			case !known:
				return errors.Errorf("there is no balancer %s; it must be one of %s", args[0],
					strings.Join(slices.Sorted(maps.Keys(balancerMeanings())), ", "))
			case needsStores && len(stores) == 0:
				return errors.Errorf("%s needs the id of a store: %s", name, opts.ctl("balancer add "+args[0]+" STORE"))
			case !needsStores && len(stores) > 0:
				return errors.Errorf("%s works on all stores; leave %s out", name, strings.Join(args[1:], " "))
			}
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				said, err := pd.AddScheduler(ctx, name, stores)
				var refused *pdapi.Error
				if stderrors.As(err, &refused) && strings.Contains(refused.Message, "ErrSchedulerExisted") {
					return errors.Errorf("%s runs already; %s shows what it does", name, opts.ctl("balancer show"))
				}
				if err != nil {
					return err
				}
				return opts.say(cmd, said, "%s runs: it %s", name, strings.TrimSuffix(balancerMeanings()[name], "; needs STORE"))
			})
		},
	}
}

func balancerRemoveCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "remove NAME",
		Short: "Stop a balancer until it is added again",
		Example: `  shoal ctl balancer remove evict-leader
  shoal ctl balancer remove balance-region`,
		Args: cobra.ExactArgs(1), ValidArgsFunction: opts.complete(runningBalancers),
		RunE: func(cmd *cobra.Command, args []string) error {
			name := balancerName(args[0])
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				said, err := pd.RemoveScheduler(ctx, name)
				if err != nil {
					return opts.unknownBalancer(err, name)
				}
				return opts.say(cmd, said, "%s is stopped; %s starts it again", name, opts.ctl("balancer add"))
			})
		},
	}
}

func balancerPauseCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "pause NAME|all DURATION",
		Short: "Pause a balancer for a while",
		Example: `  shoal ctl balancer pause balance-region 10m
  shoal ctl balancer pause all 1h`,
		Args: cobra.ExactArgs(2), ValidArgsFunction: opts.complete(runningOrAll, words("1m", "10m", "1h")),
		RunE: func(cmd *cobra.Command, args []string) error {
			pause, err := time.ParseDuration(args[1])
			if seconds, e := strconv.Atoi(args[1]); e == nil {
				pause, err = time.Duration(seconds)*time.Second, nil
			}
			if err != nil || pause < time.Second {
				return errors.Errorf("%q is not how long to pause; it must be at least 1s, such as 90s, 10m or 1h", args[1])
			}
			return opts.pause(cmd, args[0], pause, "is paused for "+brief(pause))
		},
	}
}

func balancerResumeCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:   "resume NAME|all",
		Short: "End a balancer's pause",
		Example: `  shoal ctl balancer resume balance-region
  shoal ctl balancer resume all`,
		Args: cobra.ExactArgs(1), ValidArgsFunction: opts.complete(runningOrAll),
		RunE: func(cmd *cobra.Command, args []string) error { return opts.pause(cmd, args[0], 0, "works") },
	}
}

func runningOrAll(ctx context.Context, pd *pdapi.Client) ([]string, error) {
	names, err := runningBalancers(ctx, pd)
	return append(names, "all"), err
}

func (o *options) pause(cmd *cobra.Command, word string, pause time.Duration, result string) error {
	name := balancerName(word)
	return o.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
		said, err := pd.PauseScheduler(ctx, name, pause)
		if err != nil {
			return o.unknownBalancer(err, name)
		}
		if name == "all" {
			name = "each balancer"
		}
		return o.say(cmd, said, "%s %s", name, result)
	})
}

func balancerConfigCommand(opts *options) *cobra.Command {
	actions := []string{
		"add-store\tbe for one store more", "delete-store\tbe for one store less",
		"batch\tmake so many operators at once",
	}
	return &cobra.Command{
		Use:   "config NAME [add-store|delete-store|batch NUMBER]",
		Short: "Show or change how one balancer works",
		Example: `  shoal ctl balancer config evict-leader
  shoal ctl balancer config evict-leader add-store 3
  shoal ctl balancer config balance-leader batch 4`,
		Args: oneOr(3), ValidArgsFunction: opts.complete(runningBalancers, words(actions...), storeIDs),
		RunE: func(cmd *cobra.Command, args []string) error {
			name := balancerName(args[0])
			if len(args) == 1 {
				return opts.showBalancerConfig(cmd, name)
			}
			number, err := strconv.ParseUint(args[2], 10, 32)
			if err != nil || number == 0 {
				return errors.Errorf("%q is not a number above 0", args[2])
			}
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				var said string
				var err error
				switch args[1] {
				case "add-store":
					said, err = pd.AddSchedulerStore(ctx, name, number)
				case "delete-store":
					said, err = pd.RemoveSchedulerStore(ctx, name, number)
				case "batch":
					said, err = pd.SetSchedulerBatch(ctx, name, int(number))
				default:
					return errors.Errorf("%q is not a change; it must be add-store, delete-store or batch", args[1])
				}
				if err != nil {
					return opts.unknownBalancer(err, name)
				}
				return opts.say(cmd, said, "%s: %s %d", name, args[1], number)
			})
		},
	}
}

// oneOr accepts one argument, or n.
func oneOr(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 1 {
			return nil
		}
		return cobra.ExactArgs(n)(cmd, args)
	}
}

func (o *options) showBalancerConfig(cmd *cobra.Command, name string) error {
	return o.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
		cfg, err := pd.BalancerConfig(ctx, name)
		if err != nil {
			return o.unknownBalancer(err, name)
		}
		return o.print(cmd.OutOrStdout(), shown[shownBalancerConfig](cfg), func(t table.Writer) {
			facts(t, "balancer", name, "purpose", strings.TrimSuffix(balancerMeanings()[name], "; needs STORE"), "stores",
				list(slices.Sorted(maps.Keys(cfg.Stores))), "batch", cfg.Batch)
		})
	})
}
