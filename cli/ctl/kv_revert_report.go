package ctl

import (
	"bufio"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/services/revert"
)

// shownRevert is what -o json prints about a revert.
type shownRevert struct {
	// To is the timestamp of the wanted state, and Undo the one from before the first write.
	To        uint64 `json:"to_timestamp"`
	Undo      uint64 `json:"undo_timestamp"`
	DryRun    bool   `json:"dry_run,omitzero"`
	Continued bool   `json:"continued,omitzero"`
	// These fields describe the differences at Undo. Ended counts the keys whose TTL or lease has ended.
	Overwrite int               `json:"overwrite"`
	Return    int               `json:"return"`
	Delete    int               `json:"delete"`
	Ended     int               `json:"ended"`
	Sample    []shownDifference `json:"sample"`
	// Written counts the writes of this run. At the timestamp Checked, only the keys in Changed differ.
	Written  int         `json:"written"`
	Checked  uint64      `json:"checked_timestamp,omitzero"`
	Changed  changedKeys `json:"changed"`
	Encoding string      `json:"encoding"`
	Seconds  float64     `json:"seconds"`
}

type shownDifference struct {
	Action string `json:"action"`
	Key    string `json:"key"`
}

// changedKeys lists the keys of a plan, which may be nil. They may not fit into memory.
type changedKeys struct {
	plan *revert.Plan
	form form.KeyForm
}

func (c changedKeys) each(visit func(key string) error) error {
	if c.plan == nil {
		return nil
	}
	return c.plan.Each(func(batch []revert.Difference) (err error) {
		for i := 0; i < len(batch) && err == nil; i++ {
			err = visit(c.form.Show(batch[i].Key))
		}
		return err
	})
}

// MarshalJSONTo implements json.MarshalerTo.
func (c changedKeys) MarshalJSONTo(e *jsontext.Encoder) error {
	return cmp.Or(e.WriteToken(jsontext.BeginArray),
		c.each(func(key string) error { return e.WriteToken(jsontext.String(key)) }), e.WriteToken(jsontext.EndArray))
}

// revertReport prints the steps and the result of a revert.
type revertReport struct {
	*reverts
	shown shownRevert
	began time.Time
	// answer gets the result, and text the sentences: with -o json, that is standard error.
	answer, text io.Writer
}

func (r *reverts) newRevertReport(cmd *cobra.Command, job *revert.Job) *revertReport {
	p := &revertReport{reverts: r, began: time.Now(), answer: cmd.OutOrStdout(), text: cmd.OutOrStdout()}
	if r.output == asJSON {
		p.text = cmd.ErrOrStderr()
	}
	p.shown = shownRevert{
		To: job.Source.Timestamp(), Undo: job.Began, DryRun: r.dryRun, Continued: job.Continues, Encoding: r.out.String(),
	}
	return p
}

func (p *revertReport) say(format string, args ...any) { fmt.Fprintf(p.text, format+"\n", args...) }

// commandFor returns the command that reverts the job's keys to one of the cluster's own timestamps.
func (r *reverts) commandFor(job *revert.Job, to uint64) string {
	keys := "--all"
	if !r.all {
		keys = "--prefix '" + form.ShowPrefix(job.Keys) + "'"
	}
	if r.keyspace != "" {
		keys += " --keyspace " + r.keyspace
	}
	return r.ctl(fmt.Sprintf("kv revert %s --to %d", keys, to))
}

func actionOf(d revert.Difference) string {
	switch {
	case !d.Wanted:
		return "delete"
	case d.Present:
		return "overwrite"
	}
	return "return"
}

func (p *revertReport) showPlan(plan *revert.Plan) {
	s := &p.shown
	s.Overwrite, s.Return, s.Delete, s.Ended = plan.Overwrites, plan.Returns, plan.Deletes, plan.Ended
	if s.Continued {
		p.say("This continues the revert that began at %s, and shows the differences of that time.", form.TimeOf(s.Undo))
	}
	p.say("The prefix has %s, and had %d at %s (timestamp %d).", form.Count(plan.Present, "key"), plan.Wanted,
		form.TimeOf(s.To), s.To)
	if s.Ended > 0 {
		p.say("The TTL or the lease has ended for %d of those, so they do not return.", s.Ended)
	}
	if plan.Keys() == 0 {
		p.say("No key differs.")
		return
	}
	p.say("%d to overwrite, %d to return, %d to delete:", s.Overwrite, s.Return, s.Delete)
	for _, d := range plan.Sample {
		shown := shownDifference{actionOf(d), p.out.Show(d.Key)}
		s.Sample = append(s.Sample, shown)
		p.say("  %-9s  %s", shown.Action, form.Shorten(shown.Key))
	}
	if more := plan.Keys() - len(plan.Sample); more > 0 {
		p.say("  and %d more", more)
	}
}

// end prints the result. The outcome is nil if nothing was written. end returns an error if keys still
// differ.
func (p *revertReport) end(o *revert.Outcome) (err error) {
	s := &p.shown
	s.Seconds = time.Since(p.began).Seconds()
	if o != nil {
		s.Written, s.Checked, s.Changed = o.Keys, o.Checked, changedKeys{o.Changed, p.out}
	}
	out := bufio.NewWriter(p.answer)
	switch {
	case p.output == asJSON:
		err = json.MarshalWrite(out, s, jsontext.WithIndent("  "))
		fmt.Fprintln(out)
	case o == nil:
	case o.Changed == nil:
		fmt.Fprintf(out, "Reverted %s. The prefix has the state of %s.\n", form.Count(o.Keys, "key"), form.TimeOf(s.To))
	default:
		fmt.Fprintf(out, "Reverted %s. These keys have changed since the revert began, and keep their new state:\n",
			form.Count(o.Keys, "key"))
		err = s.Changed.each(func(key string) error {
			_, err := fmt.Fprintln(out, " ", key)
			return err
		})
	}
	if err := cmp.Or(err, out.Flush()); err != nil || s.Changed.plan == nil {
		return err
	}
	return errors.Errorf("the revert is complete except for %s that other programs have changed meanwhile. To revert "+
		"those too, stop these programs, and run the command again with --to %d", form.Count(o.Changed.Keys(), "key"), s.To)
}
