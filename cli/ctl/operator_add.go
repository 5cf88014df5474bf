package ctl

import (
	"context"
	stderrors "errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// argument describes one argument of a kind of operator: its name, the field of the request that it sets, and
// how Tab completes it.
type argument struct {
	word  string
	set   func(q *api.OperatorRequest, id uint64)
	offer offer
}

// operatorKind is one kind of operator that users can start.
type operatorKind struct {
	name, short, long, example string
	arguments                  []argument
	// many allows several values for the last argument.
	many bool
}

func operatorKinds() []operatorKind {
	region := argument{"REGION", func(q *api.OperatorRequest, id uint64) { q.Region = id }, regionIDs}
	store := argument{"STORE", func(q *api.OperatorRequest, id uint64) { q.Store = id }, storeIDs}
	from := argument{"FROM", func(q *api.OperatorRequest, id uint64) { q.From = id }, storeIDs}
	to := func(word string) argument {
		return argument{word, func(q *api.OperatorRequest, id uint64) { q.To = id }, storeIDs}
	}
	return []operatorKind{
		{
			name: "transfer-leader", short: "Have the peer on a store lead", example: "12 3",
			arguments: []argument{region, to("STORE")},
		},
		{
			name: "transfer-region", short: "Give a region exactly these stores", example: "12 1 2 4", many: true,
			long:      "Gives a region peers on exactly these stores. --roles sets the role of the peer on each: leader, voter, follower or learner.",
			arguments: []argument{region, {"STORE", func(q *api.OperatorRequest, id uint64) { q.ToStores = append(q.ToStores, id) }, storeIDs}},
		},
		{
			name: "transfer-peer", short: "Move a peer from one store to another", example: "12 1 4",
			arguments: []argument{region, from, to("TO")},
		},
		{
			name: "add-peer", short: "Add a peer on a store", example: "12 4",
			long:      "Adds a peer on a store. A peer more than the placement rules ask for is removed again soon.",
			arguments: []argument{region, store},
		},
		{
			name: "add-learner", short: "Add a peer that does not vote", example: "12 4",
			arguments: []argument{region, store},
		},
		{
			name: "remove-peer", short: "Remove the peer on a store", example: "12 4",
			long:      "Removes the peer on a store. If the placement rules miss it, another is made soon.",
			arguments: []argument{region, store},
		},
		{
			name: "merge-region", short: "Merge a region into a neighbour", example: "12 14",
			arguments: []argument{
				{"SOURCE", func(q *api.OperatorRequest, id uint64) { q.Source = id }, regionIDs},
				{"TARGET", func(q *api.OperatorRequest, id uint64) { q.Target = id }, regionIDs},
			},
		},
		{
			name: "split-region", short: "Divide a region in the middle, or at keys", example: "12",
			long:      "Divides a region in the middle, or at the keys that --key names. `shoal ctl region split` does it at once, and shows the parts.",
			arguments: []argument{region},
		},
		{name: "scatter-region", short: "Spread a region's peers and lead", example: "12", arguments: []argument{region}},
	}
}

func operatorAddCommand(opts *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add",
		Short: "Start an operator for a region",
		Long: `Start an operator for a region. Without --wait the answer is that it was begun; "shoal ctl operator show REGION" shows
how it goes on.`,
		Example: `  shoal ctl operator add transfer-leader 12 3
  shoal ctl operator add transfer-region 12 1 2 4 --roles leader,voter,learner
  shoal ctl operator add split-region 12 --at user5000 --wait`,
		Args: onlySubcommands, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: help,
	}
	for _, kind := range operatorKinds() {
		cmd.AddCommand(operatorKindCommand(opts, kind))
	}
	return cmd
}

func operatorKindCommand(opts *options, kind operatorKind) *cobra.Command {
	var wait bool
	var roles []string
	var at keysFlag
	var f forms
	use, offers := kind.name, []offer{}
	for _, a := range kind.arguments {
		use += " " + a.word
		offers = append(offers, a.offer)
	}
	count, complete := cobra.ExactArgs(len(kind.arguments)), opts.complete(offers...)
	if kind.many {
		use += "..."
		count = cobra.MinimumNArgs(len(kind.arguments))
		complete = opts.completeMany(offers...)
	}
	cmd := &cobra.Command{
		Use: use, Short: kind.short, Long: kind.long, Example: "  shoal ctl operator add " + kind.name + " " + kind.example,
		Args: count, ValidArgsFunction: complete,
		RunE: func(cmd *cobra.Command, args []string) error {
			var req api.OperatorRequest
			if len(roles) > 0 {
				if len(roles) != len(args)-1 {
					return errors.Errorf("--roles names %d roles for %d stores; there must be one for each", len(roles), len(args)-1)
				}
				req.PeerRoles = roles
			}
			keys, err := at.parse(cmd, opts, &f)
			if err != nil {
				return err
			}
			if len(keys) > 0 {
				req.Policy = "usekey"
				err = opts.asking(cmd, func(ctx context.Context, _ *pdapi.Client) error {
					space, err := opts.spaceToDivide(ctx, scope{})
					for _, key := range keys {
						req.Keys = append(req.Keys, api.Key(space.boundary(key)).String())
					}
					return err
				})
				if err != nil {
					return err
				}
			}
			return opts.addOperator(cmd, kind.name, args, req, wait)
		},
	}
	switch kind.name {
	case "transfer-region":
		cmd.Flags().StringSliceVar(&roles, "roles", nil,
			"`role` of each peer: leader, voter, follower or learner; voters if none is given")
	case "split-region":
		at.add(cmd, "a `key` at which to divide; may be given several times", true)
		f.flags(cmd)
		cmd.Example += "\n  shoal ctl operator add split-region 12 --at user3000 --at user6000"
	}
	waitFlag(cmd, &wait)
	return cmd
}

// addOperator starts an operator on the region in the first argument, and waits for its end if --wait is set.
func (o *options) addOperator(cmd *cobra.Command, name string, args []string, req api.OperatorRequest,
	wait bool,
) error {
	ids, err := idArguments(args)
	if err != nil {
		return err
	}
	req.Name = name
	all := operatorKinds()
	kind := all[slices.IndexFunc(all, func(k operatorKind) bool { return k.name == name })]
	for i, id := range ids {
		kind.arguments[min(i, len(kind.arguments)-1)].set(&req, id)
	}
	return o.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
		before, _ := ownOperator(ctx, pd, ids[0]) // an error means that the region had no operator before
		said, err := pd.AddOperator(ctx, req)
		var refused *pdapi.Error
		if stderrors.As(err, &refused) && refused.Message == api.NoStep {
			return o.say(cmd, "", "region %d is in this state already", ids[0])
		}
		if err != nil {
			return err
		}
		now, err := ownOperator(ctx, pd, ids[0])
		if none := stderrors.As(err, &refused) && refused.Code == http.StatusNotFound; none ||
			(err == nil && isSame(before, now)) {
			return o.say(cmd, said, "region %d is in this state already", ids[0])
		}
		if !wait {
			return o.say(cmd, said, "started; %s shows its progress", o.ctl("operator show "+args[0]))
		}
		op, err := awaitOperator(ctx, pd, ids[0])
		if err != nil {
			return errors.Annotatef(err, "region %d: it was begun, and goes on; %s shows how", ids[0],
				o.ctl("operator show "+args[0]))
		}
		if op.Status != api.OperatorSuccess {
			return errors.Errorf("region %d: %s, %s at step %d of %d", op.RegionID, op.Brief, ending(op), op.Current+1,
				len(op.Steps))
		}
		return o.say(cmd, said, "region %d: %s: done in %s", op.RegionID, op.Brief, brief(op.FinishedAt.Sub(op.CreatedAt)))
	})
}

// isSame reports whether both are the same operator, so that no new one has started. Their times may differ
// slightly, because the scheduler computes them for each answer.
func isSame(before, now api.Operator) bool {
	return now.Status != api.OperatorStarted && now.CreatedAt.Sub(before.CreatedAt).Abs() < time.Millisecond
}

// ownOperator returns the last operator that an administrator started on a region. The scheduler may have
// started another one since.
func ownOperator(ctx context.Context, pd *pdapi.Client, region uint64) (api.Operator, error) {
	last, err := pd.Operator(ctx, region)
	if err != nil || isOwn(last) {
		return last, err
	}
	ended, err := pd.OperatorHistory(ctx, last.CreatedAt.Add(-time.Minute))
	for _, op := range ended {
		if op.RegionID == region && isOwn(op) {
			return op, nil
		}
	}
	return last, err
}

func isOwn(op api.Operator) bool {
	return op.Kind == api.AdminOperator || op.Kind == api.ScatterOperator
}

const operatorPoll = 100 * time.Millisecond

// awaitOperator waits until a region's operator has ended. If ctx ends first, the error names the step.
func awaitOperator(ctx context.Context, pd *pdapi.Client, region uint64) (api.Operator, error) {
	step := ""
	for {
		op, err := ownOperator(ctx, pd, region)
		switch {
		case ctx.Err() != nil && step != "": // the answer was cut off
		case err != nil || op.Status != api.OperatorStarted:
			return op, err
		default:
			step = fmt.Sprintf("it is at step %d of %d", op.Current+1, len(op.Steps))
		}
		if !wait.Sleep(ctx, operatorPoll) {
			return op, errors.Annotate(errUnfinished, step)
		}
	}
}

// wrap breaks a text into lines of this length.
func wrap(text string, length int) string {
	var lines []string
	line := ""
	for word := range strings.FieldsSeq(text) {
		if line != "" && len([]rune(line))+1+len([]rune(word)) > length {
			lines = append(lines, line)
			line = ""
		}
		line = strings.TrimSpace(fmt.Sprint(line, " ", word))
	}
	return strings.Join(append(lines, line), "\n")
}
