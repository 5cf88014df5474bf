package ctl

import (
	"context"
	"fmt"
	"io"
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

// explainCommand explains a state in words, from the scheduler's findings and the stores' reports.
func explainCommand(opts *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "explain",
		Short: "Explain what is wrong, since when, and what to do",
		Long: `Explain what is wrong, since when, and what to do.

The scheduler shows what it knows, what it would do, and which rule or limit
keeps it from that. A region's stores are asked too.`,
		Example: `  shoal ctl explain region 2
  shoal ctl explain key hello
  shoal ctl explain balance`,
		Args:              onlySubcommands,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE:              help,
	}
	cmd.AddCommand(explainRegionCommand(opts), explainKeyCommand(opts), explainBalanceCommand(opts))
	return cmd
}

func explainRegionCommand(opts *options) *cobra.Command {
	var f forms
	cmd := &cobra.Command{
		Use:   "region ID",
		Short: "Why a region is unavailable, lacks replicas, or does not move",
		Example: `  shoal ctl explain region 2
  shoal ctl explain region 2 -o json`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: opts.complete(regionIDs),
		RunE: func(cmd *cobra.Command, args []string) error {
			return opts.ask(cmd, args, func(ctx context.Context, pd *pdapi.Client, id uint64) error {
				return opts.explainRegion(ctx, cmd.OutOrStdout(), pd, f.out,
					func(keySpace) (api.ExplainedRegion, error) { return pd.ExplainRegion(ctx, id) })
			})
		},
	}
	f.flags(cmd)
	return cmd
}

func explainKeyCommand(opts *options) *cobra.Command {
	var in scope
	var f forms
	cmd := &cobra.Command{
		Use:   "key KEY",
		Short: "The same of the region that holds a key",
		Example: `  shoal ctl explain key hello
  shoal ctl explain key 6100ff --read-as hex`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			keys, err := f.parse(args)
			if err != nil {
				return err
			}
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				if keys, err = in.keys(ctx, opts, keys...); err != nil {
					return err
				}
				return opts.explainRegion(ctx, cmd.OutOrStdout(), pd, f.out,
					func(space keySpace) (api.ExplainedRegion, error) { return pd.ExplainKey(ctx, space.boundary(keys[0])) })
			})
		},
	}
	in.flags(cmd)
	f.flags(cmd)
	return cmd
}

func explainBalanceCommand(opts *options) *cobra.Command {
	return &cobra.Command{
		Use:     "balance",
		Short:   "How even the stores are, and why nothing moves if they are not",
		Example: `  shoal ctl explain balance`,
		Args:    cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				e, err := pd.ExplainBalance(ctx)
				if err != nil {
					return err
				}
				a := explainedBalance{ExplainedBalance: e, account: account{Verdict: balanceVerdict(e)}}
				a.conclude(e.Findings)
				return opts.narrate(cmd.OutOrStdout(), a, a.account, e.Findings, e.Now, func(t table.Writer) { standingRows(t, e) })
			})
		},
	}
}

// account is the summary of an explanation.
type account struct {
	Verdict string `json:"verdict"`
	// Do lists what to do, the most urgent first; it is empty if nothing is necessary.
	Do []string `json:"do"`
}

// conclude sorts findings by severity and collects what to do.
func (a *account) conclude(list []api.Finding) {
	slices.SortStableFunc(list, func(x, y api.Finding) int { return x.Level.Rank() - y.Level.Rank() })
	a.Do = []string{}
	for _, f := range list {
		if f.Level != api.Unavailable && len(list) > 0 && list[0].Level == api.Unavailable {
			break // the region must be available before anything else
		}
		a.advise(f.Do)
	}
}

// advise adds advice to the list. If one text contains another, the list keeps only the longer one.
func (a *account) advise(do string) {
	includes := func(earlier string) bool { return strings.Contains(earlier, do) }
	if do == "" || slices.ContainsFunc(a.Do, includes) {
		return
	}
	if i := slices.IndexFunc(a.Do, func(earlier string) bool { return strings.Contains(do, earlier) }); i >= 0 {
		a.Do[i] = do
		return
	}
	a.Do = append(a.Do, do)
}

// narrate prints an explanation: the summary, the findings, a table, and what to do.
func (o *options) narrate(w io.Writer, all any, a account, findings []api.Finding, now time.Time,
	rows func(table.Writer),
) error {
	if o.output == asJSON {
		return o.print(w, all, nil)
	}
	if _, err := io.WriteString(w, wrap(a.Verdict, longestLine)+"\n"+o.points(findings, now)); err != nil {
		return errors.Trace(err)
	}
	if err := o.print(w, all, rows); err != nil {
		return err
	}
	_, err := io.WriteString(w, o.advice(a.Do))
	return errors.Trace(err)
}

// points formats findings as a list.
func (o *options) points(findings []api.Finding, now time.Time) string {
	var text strings.Builder
	for _, f := range findings {
		text.WriteString(point(o.commands(f.Text) + when(f, now) + "."))
	}
	return text.String()
}

// advice formats what to do.
func (o *options) advice(list []string) string {
	switch len(list) {
	case 0:
		return "No action is needed.\n"
	case 1:
		return wrap("What to do: "+o.commands(list[0])+".", longestLine) + "\n"
	}
	text := "What to do:\n"
	for _, do := range list {
		text += point(upperFirst(o.commands(do)) + ".")
	}
	return text
}

// longestLine is the line width of explanations.
const longestLine = 98

// point formats a sentence as a list item.
func point(sentence string) string {
	return "- " + strings.ReplaceAll(wrap(sentence, longestLine-2), "\n", "\n  ") + "\n"
}

func upperFirst(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

// when describes the period in which a finding holds.
func when(f api.Finding, now time.Time) string {
	var parts []string
	if !f.Since.IsZero() {
		parts = append(parts, fmt.Sprintf("since %s, %s ago", form.ShortTime(f.Since, now),
			brief(max(0, now.Sub(f.Since)).Round(time.Second))))
	}
	if !f.Until.IsZero() {
		parts = append(parts, fmt.Sprintf("until %s, in %s", form.ShortTime(f.Until, now),
			brief(max(0, f.Until.Sub(now)).Round(time.Second))))
	}
	if len(parts) == 0 {
		return ""
	}
	return " (" + strings.Join(parts, "; ") + ")"
}

// commands adapts the commands in a text to the address of this cluster.
func (o *options) commands(text string) string {
	return strings.ReplaceAll(text, "`shoal ctl ", strings.TrimSuffix(o.ctl(""), "`"))
}

// explainedBalance is the complete answer about balance.
type explainedBalance struct {
	account
	api.ExplainedBalance
}

func balanceVerdict(e api.ExplainedBalance) string {
	for _, f := range e.Findings {
		if f.Level == api.Unavailable {
			return upperFirst(f.Text) + ": see to that before any balance."
		}
	}
	moving := 0
	for _, k := range e.InFlight {
		moving += k.Count
	}
	uneven := ""
	switch {
	case !e.LeadersEven && !e.RegionsEven:
		uneven = "leaders and data are spread unevenly"
	case !e.LeadersEven:
		uneven = "leaders are spread unevenly; data is balanced"
	case !e.RegionsEven:
		uneven = "data is spread unevenly; leaders are balanced"
	case e.LoadUneven:
		uneven = "leaders and data are balanced"
	}
	if e.LoadUneven {
		uneven += "; the load is uneven"
	}
	switch {
	case moving > 0 && uneven == "":
		return fmt.Sprintf("Leaders and data are balanced; operators in flight: %s.", kinds(e))
	case moving > 0:
		return fmt.Sprintf("%s; operators in flight: %s.", upperFirst(uneven), kinds(e))
	case uneven != "":
		return upperFirst(uneven) + ", and nothing moves at this moment."
	}
	return "Leaders and data are balanced: nothing has to move."
}

func kinds(e api.ExplainedBalance) string {
	var words []string
	for _, k := range e.InFlight {
		word := fmt.Sprintf("%d %s", k.Count, k.Kind)
		if k.Limit > 0 {
			word += fmt.Sprintf(" (of at most %d)", k.Limit)
		}
		words = append(words, word)
	}
	return strings.Join(words, ", ")
}

func standingRows(t table.Writer, e api.ExplainedBalance) {
	head(t, "store>", "state", "leaders>", "score>", "regions>", "score>", "full>", "load>", "CPU>",
		"gets no more because")
	for _, s := range e.Stores {
		var why []string
		switch {
		case s.NoLeader == s.NoRegion && s.NoLeader != "":
			why = append(why, s.NoLeader)
		default:
			if s.NoLeader != "" {
				why = append(why, "leaders: "+s.NoLeader)
			}
			if s.NoRegion != "" {
				why = append(why, "regions: "+s.NoRegion)
			}
		}
		t.AppendRow(table.Row{
			s.Store, s.State, s.Leaders, score(s.LeaderScore), s.Regions, score(s.RegionScore),
			fmt.Sprintf("%.0f %%", 100*s.Used), fmt.Sprintf("%.1f", s.Load), fmt.Sprintf("%.0f %%", 100*s.CPU),
			wrap(strings.Join(why, "; "), 24),
		})
	}
}

// score formats a number with few digits.
func score(n float64) string { return strings.TrimSuffix(fmt.Sprintf("%.1f", n), ".0") }
