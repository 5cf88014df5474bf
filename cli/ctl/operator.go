package ctl

import (
	"context"
	stderrors "errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// operatorCommand shows and cancels operators, which are changes of regions under way. operator_add.go starts
// them.
func operatorCommand(opts *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "operator",
		Short: "Show, start and cancel operators",
		Long: `An operator changes one region in steps: it moves a peer, the lead, splits, merges. Balancers and checkers make operators by
themselves; those that are asked for here go before them. A region has at most one at a time.`,
		Example: `  shoal ctl operator show
  shoal ctl operator add transfer-leader 12 3
  shoal ctl operator add transfer-peer 12 1 4 --wait
  shoal ctl operator cancel 12
  shoal ctl operator history --since 10m`,
		Args: onlySubcommands, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: help,
	}
	cmd.AddCommand(operatorAddCommand(opts), operatorShowCommand(opts), operatorCancelCommand(opts),
		operatorHistoryCommand(opts))
	return cmd
}

func operatorShowCommand(opts *options) *cobra.Command {
	var kinds []string
	cmd := &cobra.Command{
		Use:   "show [REGION]",
		Short: "Show the operators in flight, or what became of a region's last one",
		Example: `  shoal ctl operator show
  shoal ctl operator show --kind leader,region
  shoal ctl operator show 12`,
		Args: cobra.MaximumNArgs(1), ValidArgsFunction: opts.complete(operatedRegions),
		RunE: func(cmd *cobra.Command, args []string) error {
			return opts.ask(cmd, args, func(ctx context.Context, pd *pdapi.Client, id uint64) error {
				if id != 0 {
					op, err := pd.Operator(ctx, id)
					if err != nil {
						return noOperator(err, id)
					}
					space, err := keySpaceOf(ctx, pd)
					if err != nil {
						return err
					}
					return opts.print(cmd.OutOrStdout(), shown[shownOperator](op),
						func(t table.Writer) { operatorFacts(t, space.operator(op), pd.Now()) })
				}
				ops, err := pd.Operators(ctx, kinds)
				if err != nil {
					return err
				}
				if err := opts.headline(ctx, cmd.OutOrStdout(), pd); err != nil {
					return err
				}
				return opts.showOperators(ctx, cmd.OutOrStdout(), pd, ops, "nothing is being done; "+opts.ctl("operator history")+
					" shows what was")
			})
		},
	}
	cmd.Flags().StringSliceVar(&kinds, "kind", nil, "only these `kinds`: "+strings.Join(api.OperatorKinds, ", "))
	return cmd
}

// operatedRegions offers the regions that have an operator.
func operatedRegions(ctx context.Context, pd *pdapi.Client) (ids []string, err error) {
	ops, err := pd.Operators(ctx, nil)
	for _, op := range ops {
		ids = append(ids, cobra.CompletionWithDesc(fmt.Sprint(op.RegionID), op.Desc))
	}
	return ids, err
}

func noOperator(err error, region uint64) error {
	var refused *pdapi.Error
	if stderrors.As(err, &refused) && refused.Code == http.StatusNotFound {
		return errors.Errorf("region %d has no operator; `shoal ctl operator show` lists all", region)
	}
	return err
}

func (o *options) showOperators(ctx context.Context, w io.Writer, pd *pdapi.Client, ops []api.Operator,
	none string,
) error {
	if o.output == asTable && len(ops) == 0 {
		_, err := fmt.Fprintln(w, none)
		return err
	}
	space, err := keySpaceOf(ctx, pd)
	if err != nil {
		return err
	}
	return o.print(w, shown[[]shownOperator](ops), func(t table.Writer) {
		for i := range ops {
			ops[i] = space.operator(ops[i])
		}
		operatorRows(t, ops, pd.Now())
	})
}

// operator returns an operator with users' keys in its sentences.
func (s keySpace) operator(op api.Operator) api.Operator {
	op.Brief, op.Why, op.Steps = s.sentence(op.Brief), s.sentence(op.Why), slices.Clone(op.Steps)
	for i, step := range op.Steps {
		op.Steps[i] = s.sentence(step)
	}
	return op
}

// longestStep is the maximum width of an operator's step in a table.
const longestStep = 44

func operatorRows(t table.Writer, ops []api.Operator, now time.Time) {
	head(t, "region>", "by", "does", "step", "for>", "ended", "result")
	for _, op := range ops {
		step, took, ended, result := "", now.Sub(op.CreatedAt), "", ""
		does := op.Brief
		if op.Status == api.OperatorStarted {
			if does = "ends"; op.Current < len(op.Steps) {
				does = op.Steps[op.Current]
			}
			step = fmt.Sprintf("%d of %d", min(op.Current+1, len(op.Steps)), len(op.Steps))
		} else {
			took, ended, result = op.FinishedAt.Sub(op.CreatedAt), form.ShortTime(op.FinishedAt, now), ending(op)
		}
		t.AppendRow(table.Row{
			op.RegionID, op.Desc, wrap(does, longestStep), step, brief(took), ended,
			wrap(result, longestStep/2),
		})
	}
}

// ending describes how an operator ended.
func ending(op api.Operator) string {
	if op.Why != "" {
		return strings.ToLower(op.Status) + ": " + op.Why
	}
	return strings.ToLower(op.Status)
}

func operatorFacts(t table.Writer, op api.Operator, now time.Time) {
	var steps []string
	for i, s := range op.Steps {
		mark := "· "
		switch {
		case i < op.Current || op.Status == api.OperatorSuccess:
			mark = "✓ "
		case i == op.Current && op.Status == api.OperatorStarted:
			mark = "▸ "
		}
		steps = append(steps, mark+s)
	}
	state := "being done for " + brief(now.Sub(op.CreatedAt))
	if op.Status != api.OperatorStarted {
		state = fmt.Sprintf("%s, after %s, at %s", ending(op), brief(op.FinishedAt.Sub(op.CreatedAt)),
			form.Time(op.FinishedAt))
	}
	facts(t,
		"region", op.RegionID,
		"wanted by", op.Desc,
		"does", op.Brief,
		"kind", op.Kind,
		"priority", op.Priority,
		"state", state,
		"steps", strings.Join(steps, "\n"),
	)
}

func operatorCancelCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:     "cancel REGION",
		Short:   "Cancel a region's operator; finished steps remain",
		Example: `  shoal ctl operator cancel 12`,
		Aliases: []string{"remove"}, // the name in TiKV's tools
		Args:    cobra.ExactArgs(1), ValidArgsFunction: opts.complete(operatedRegions),
		RunE: func(cmd *cobra.Command, args []string) error {
			return opts.ask(cmd, args, func(ctx context.Context, pd *pdapi.Client, id uint64) error {
				said, err := pd.CancelOperator(ctx, id)
				if err != nil {
					return noOperator(err, id)
				}
				return opts.say(cmd, said, "the operator of region %d is canceled", id)
			})
		},
	}
}

func operatorHistoryCommand(opts *options) *cobra.Command {
	since, limit := momentFlag("1h"), 20
	cmd := &cobra.Command{
		Use:   "history",
		Short: "Show the operators that ended, the latest first",
		Example: `  shoal ctl operator history
  shoal ctl operator history --since 10m --limit 100`,
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 1 {
				return errors.Errorf("--limit is %d; it must be above 0", limit)
			}
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				if _, err := pd.Cluster(ctx); err != nil { // any answer shows the scheduler's clock
					return err
				}
				from := since.time(pd.Now())
				ops, err := pd.OperatorHistory(ctx, from)
				if err != nil {
					return err
				}
				return opts.showOperators(ctx, cmd.OutOrStdout(), pd, ops[:min(limit, len(ops))],
					"nothing was done since "+form.Time(from))
			})
		},
	}
	cmd.Flags().Var(&since, "since", "show those that ended after this `time`: a date and time, or how long ago")
	cmd.Flags().IntVar(&limit, "limit", limit, "`number` of operators to show at most")
	return cmd
}
