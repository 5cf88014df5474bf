package ctl

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/audit"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func auditLogCommand(opts *options) *cobra.Command {
	since, until := momentFlag("24h"), momentFlag("")
	var q audit.Query
	cmd := &cobra.Command{
		Use:   "audit-log",
		Short: "Show who has changed the cluster, or who was refused",
		Long: `Show who has changed the cluster, or who was refused.

Each store and scheduler records the changes that it makes. This command merges their
records. The exit code is 1 if some are missing, for example because a store is down.
Notes name records that are gone for good, such as those of a replaced scheduler.

The outcome is applied, rejected, failed (a part may be applied), or unknown (the
change still runs, or its process ended). Programs repeat some requests, such as those
of backups: their outcome is requested, and a record stands for up to a minute.`,
		Example: `  shoal ctl audit-log --since 24h
  shoal ctl audit-log --since 48h --until 24h -o json
  shoal ctl audit-log --refusals`,
		Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return opts.asking(cmd, func(ctx context.Context, pd *pdapi.Client) error {
				group, err := pd.Members(ctx) // also shows the scheduler's clock
				if err != nil {
					return err
				}
				now := pd.Now()
				if q.Since, q.Until = since.time(now), until.time(now); !q.Since.Before(cmp.Or(q.Until, now)) {
					return errors.Errorf("--since is %s; it must be before --until, and in the past", form.Time(q.Since))
				}
				all := readTrails(ctx, pd, group.Members, q)
				changes := all
				if q.Refusals || !q.Until.IsZero() { // a later removal takes the records of this time with it, too
					changes = readTrails(ctx, pd, group.Members, audit.Query{Since: q.Since})
				}
				all.noteRemovals(changes.Records)
				return opts.showTrails(cmd, all, q.Refusals)
			})
		},
	}
	f := cmd.Flags()
	f.Var(&since, "since", "show the records from this `time` on: a date and time, or how long ago")
	f.Var(&until, "until", "omit the records after this `time`")
	f.BoolVar(&q.Refusals, "refusals", false, "show refused requests and connections instead of changes")
	return cmd
}

// trails are the merged audit trails of a cluster.
type trails struct {
	Records []trailRecord `json:"records"`
	// Missing says which records may be missing, and why.
	Missing []string `json:"missing"`
	// Notes name the records that are gone for a known reason. No repetition would find them.
	Notes []string `json:"notes,omitempty"`
}

// trailRecord is a record with the store or the scheduler that has written it.
type trailRecord struct {
	Process string `json:"process"`
	audit.Record
}

func (all *trails) add(process string, e audit.Excerpt, err error) {
	if err != nil {
		all.Missing = append(all.Missing, fmt.Sprintf("%s gives no records: %v", process, err))
	}
	if e.Incomplete {
		all.Missing = append(all.Missing, fmt.Sprintf("%s has more than the %d records shown: choose a shorter time "+
			"with --since and --until", process, len(e.Records)))
	}
	if e.Unreadable > 0 {
		all.Missing = append(all.Missing, fmt.Sprintf("%s has lines that are no records: %d", process, e.Unreadable))
	}
	if e.Torn > 0 {
		all.Notes = append(all.Notes, fmt.Sprintf("%s has %s that a crash or a full disk has cut off; its log has the "+
			"records that it could not write", process, form.Count(e.Torn, "line")))
	}
	if !e.Begins.IsZero() {
		all.Notes = append(all.Notes, fmt.Sprintf("the trail of %s begins at %s: rotation deletes earlier records", process,
			form.Time(e.Begins)))
	}
	for _, r := range e.Records {
		all.Records = append(all.Records, trailRecord{process, r})
	}
}

// noteRemovals adds a note for each change that has taken a process, and so its trail, out of the cluster.
func (all *trails) noteRemovals(changes []trailRecord) {
	for _, r := range changes {
		var what string
		switch action := r.Action; {
		case r.Outcome != audit.Applied && r.Outcome != audit.Unknown:
			continue
		case action == audit.Recover, action == audit.Force:
			what = r.Process + " began a new group: the records of the lost schedulers are not shown"
		case action == audit.Join:
			what = r.Process + " joined: the records of any scheduler that it replaces are not shown"
		case strings.HasPrefix(action, "DELETE "+api.Prefix+"/members/"), action == "/etcdserverpb.Cluster/MemberRemove":
			what = "a scheduler was removed: its records are not shown"
		case action == "DELETE "+api.Prefix+"/stores/remove-tombstone":
			what = "the removed stores were forgotten: their records are not shown"
		default:
			continue
		}
		all.Notes = append(all.Notes, fmt.Sprintf("at %s, %s", form.Time(r.Time), what))
	}
}

// readTrails asks all schedulers and stores concurrently. The schedulers answer also while none leads.
func readTrails(ctx context.Context, pd *pdapi.Client, members []api.Member, q audit.Query) trails {
	all := trails{Records: []trailRecord{}, Missing: []string{}}
	var mu sync.Mutex
	var asking sync.WaitGroup
	ask := func(process string, read func(*audit.Excerpt) error) {
		asking.Go(func() {
			var e audit.Excerpt
			err := read(&e)
			mu.Lock()
			defer mu.Unlock()
			all.add(process, e, err)
		})
	}
	for _, m := range members {
		if m.Name != "" { // otherwise it has never run
			ask("scheduler "+m.Name, func(e *audit.Excerpt) error { return pd.AuditTrail(ctx, m, q, e) })
		}
	}
	stores, unlisted := pd.AllStores(ctx)
	servers := statusServers{addresses: make(map[uint64]string), security: pd.Security(), http: pd.HTTPClient()}
	listed := len(stores)
	stores = slices.DeleteFunc(stores, func(s api.Store) bool { return s.Store.State == metapb.StoreState_Tombstone })
	for _, s := range stores {
		servers.addresses[s.Store.Id] = s.Store.StatusAddress
	}
	for _, s := range stores {
		ask(fmt.Sprintf("store %d", s.Store.Id), func(e *audit.Excerpt) error {
			return servers.call(ctx, http.MethodGet, s.Store.Id, audit.Path+"?"+q.Encode(), e)
		})
	}
	asking.Wait()
	if unlisted != nil {
		all.Missing = append(all.Missing, "the stores are not known: "+unlisted.Error())
	}
	if removed := listed - len(stores); removed > 0 {
		all.Notes = append(all.Notes, "the records of "+form.Count(removed, "removed store")+" are not shown")
	}
	slices.Sort(all.Notes)
	slices.Sort(all.Missing)
	slices.SortStableFunc(all.Records, func(a, b trailRecord) int { return a.Time.Compare(b.Time) })
	return all
}

func (o *options) showTrails(cmd *cobra.Command, all trails, refusals bool) error {
	err := o.print(cmd.OutOrStdout(), all, func(t table.Writer) {
		if len(all.Records) == 0 {
			cmd.PrintErrln("no records in this time")
			return
		}
		if refusals {
			head(t, "last", "at", "caller", "outcome", "times>", "may not")
		} else {
			head(t, "time", "at", "caller", "outcome", "request")
		}
		for _, r := range all.Records {
			caller := strings.TrimSpace(oneLine(r.Caller) + "\n" + oneLine(r.Address))
			at := strings.Replace(form.Time(r.Time), " ", "\n", 1)
			row := table.Row{at, strings.Replace(r.Process, " ", "\n", 1), caller, r.Outcome}
			if refusals {
				row = append(row, r.Count)
			}
			t.AppendRow(append(row, r.request()))
		}
	})
	if o.output != asJSON {
		for _, note := range all.Notes {
			cmd.PrintErrln("note:", oneLine(note))
		}
	}
	if err == nil && len(all.Missing) > 0 {
		return errors.Errorf("the audit log is incomplete:\n  %s", form.Printable(strings.Join(all.Missing, "\n  ")))
	}
	return err
}

// request describes a record's request in a few lines.
func (r *trailRecord) request() string {
	first := strings.TrimSpace(r.Action + " " + r.Object)
	if method, _, isRoute := strings.Cut(r.Action, " /"); isRoute && r.Object != "" {
		first = method + " " + r.Object
	}
	lines := broken(oneLine(first))
	for _, part := range [][2]string{{"new", r.New}, {"old", r.Old}, {"applied", r.Applied}, {"error", r.Reason}} {
		if part[1] != "" {
			lines = append(lines, broken(part[0]+": "+oneLine(part[1]))...)
		}
	}
	return strings.Join(lines, "\n")
}

// oneLine keeps a client's text from passing for further lines of a table.
func oneLine(s string) string { return form.Printable(strings.ReplaceAll(s, "\n", `\n`)) }
