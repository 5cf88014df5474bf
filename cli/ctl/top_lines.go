package ctl

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/proto/usage"
)

// usageMeasurement reads the totals of all stores again and again.
type usageMeasurement struct {
	pd      *pdapi.Client
	timeout time.Duration
	before  map[uint64]usage.Report // by store
	// keyspaces are the names of keyspaces by ID.
	keyspaces map[uint32]string
}

// usageBetween is what the clients have used between two readings.
type usageBetween struct {
	stores    []storeUsage
	keyspaces map[uint32]string
	// silent has a sentence for each store that does not answer.
	silent []string
}

// storeUsage is the usage of one store in a time.
type storeUsage struct {
	seconds float64
	clients []usage.Total
	samples []usage.Sample
	tags    []usage.TagTotal
}

// next returns the usage since the last call. It fails if no store answers.
func (m *usageMeasurement) next(ctx context.Context) (usageBetween, error) {
	ctx, cancel := context.WithTimeout(ctx, m.timeout)
	defer cancel()
	servers, err := findStatusServers(ctx, m.pd)
	if err != nil {
		return usageBetween{}, err
	}
	reports, silent, err := servers.usage(ctx)
	if err != nil {
		return usageBetween{}, err
	}
	if err := m.learnKeyspaces(ctx, reports); err != nil {
		return usageBetween{}, err
	}
	used := usageBetween{keyspaces: m.keyspaces, silent: silent}
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		if before, known := m.before[id]; known {
			used.stores = append(used.stores, since(before, reports[id]))
		}
	}
	m.before = reports
	return used, nil
}

// usage asks all stores concurrently. silent has a sentence for each that does not answer. If none does, err
// is the reason of one.
func (s statusServers) usage(ctx context.Context) (reports map[uint64]usage.Report, silent []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerOfStore)
	defer cancel()
	stores, silent := slices.Sorted(maps.Keys(s.addresses)), []string{}
	answers, failures := make([]usage.Report, len(stores)), make([]error, len(stores))
	var asking sync.WaitGroup
	for i, id := range stores {
		asking.Go(func() { failures[i] = s.call(ctx, http.MethodGet, id, usage.Path, &answers[i]) })
	}
	asking.Wait()
	reports = make(map[uint64]usage.Report)
	for i, id := range stores {
		if failures[i] == nil {
			reports[id] = answers[i]
			continue
		}
		err = cmp.Or(err, failures[i])
		silent = append(silent, failures[i].Error())
	}
	if len(reports) == 0 {
		return nil, nil, cmp.Or(err, errors.New("the cluster has no store"))
	}
	return reports, silent, nil
}

// learnKeyspaces asks for the names of the keyspaces if the reports contain an unknown one.
func (m *usageMeasurement) learnKeyspaces(ctx context.Context, reports map[uint64]usage.Report) error {
	unknown := false
	for _, r := range reports { // order-free: only whether there is one
		unknown = unknown || slices.ContainsFunc(r.Clients, func(c usage.Total) bool {
			return c.Keyspace != usage.NoKeyspace && m.keyspaces[c.Keyspace] == ""
		})
	}
	if !unknown {
		return nil
	}
	all, err := m.pd.Keyspaces(ctx)
	if err != nil {
		return err
	}
	m.keyspaces = make(map[uint32]string)
	for _, k := range all {
		m.keyspaces[k.ID] = k.Name
	}
	return nil
}

// since returns the usage between two reports of a store.
func since(before, after usage.Report) storeUsage {
	if after.Seconds < before.Seconds { // the store has started again
		before = usage.Report{}
	}
	totals := make(map[usage.Client]usage.Amount)
	for _, c := range before.Clients {
		totals[c.Client] = c.Amount
	}
	used := storeUsage{seconds: max(after.Seconds-before.Seconds, 1e-3), tags: tagsSince(before.Tags, after.Tags)}
	for _, c := range after.Clients {
		if c.Amount = c.Since(totals[c.Client]); c.Amount != (usage.Amount{}) {
			used.clients = append(used.clients, c)
		}
	}
	for _, s := range after.Samples {
		if s.Seconds > before.Seconds {
			used.samples = append(used.samples, s)
		}
	}
	return used
}

// shownTop is the answer of `top` with -o json.
type shownTop struct {
	By      string    `json:"by"`
	Seconds float64   `json:"seconds"`
	Lines   []topLine `json:"lines"`
	// Silent has a sentence for each store that did not answer.
	Silent []string `json:"silent_stores"`
}

// topLine is the usage of a keyspace, a client, a tag or a prefix of keys.
type topLine struct {
	topOwner
	// Processors is how many processors of all stores are busy with the requests, as an estimate. Share is the
	// line's part of the sum of all lines.
	Processors   float64 `json:"processors"`
	Share        float64 `json:"share"`
	Reads        float64 `json:"reads_per_second"`
	ReadBytes    float64 `json:"read_bytes_per_second"`
	Writes       float64 `json:"writes_per_second"`
	WrittenBytes float64 `json:"written_bytes_per_second"`
}

func (l *topLine) add(o *topLine) {
	l.Processors += o.Processors
	l.Share += o.Share
	l.Reads += o.Reads
	l.ReadBytes += o.ReadBytes
	l.Writes += o.Writes
	l.WrittenBytes += o.WrittenBytes
}

// topOwner names a line. Only the fields for its kind are set.
type topOwner struct {
	Keyspace string `json:"keyspace"`
	Name     string `json:"name"`
	Prefix   string `json:"prefix"`
	Tag      string `json:"tag,omitempty"`
}

// seconds is the longest time that a store has measured.
func (u *usageBetween) seconds() (longest float64) {
	for _, s := range u.stores {
		longest = max(longest, s.seconds)
	}
	return longest
}

// lines adds up the usage by one of the values of --by, and returns the line with the highest load first.
func (u *usageBetween) lines(by string) []topLine {
	sums, whole := make(map[topOwner]*topLine), 0.0
	add := func(owner topOwner, a usage.Amount, seconds float64) {
		l := sums[owner]
		if l == nil {
			l = &topLine{topOwner: owner}
			sums[owner] = l
		}
		used := topLine{
			Processors: a.Load().Seconds() / seconds,
			Reads:      float64(a.Reads) / seconds, ReadBytes: float64(a.ReadBytes) / seconds,
			Writes: float64(a.Writes) / seconds, WrittenBytes: float64(a.WrittenBytes) / seconds,
		}
		l.add(&used)
		whole += used.Processors
	}
	switch by {
	case byPrefix:
		u.addPrefixes(add)
	case byTag:
		u.addTags(add)
	default:
		for _, s := range u.stores {
			for _, c := range s.clients {
				add(u.owner(by, c.Client), c.Amount, s.seconds)
			}
		}
	}
	lines := make([]topLine, 0, len(sums))
	for _, l := range sums { // order-free: sorted below
		l.Share = l.Processors / whole
		lines = append(lines, *l)
	}
	slices.SortFunc(lines, func(a, b topLine) int {
		return cmp.Or(cmp.Compare(b.Processors, a.Processors), cmp.Compare(a.Keyspace, b.Keyspace),
			cmp.Compare(a.Name, b.Name), cmp.Compare(a.Prefix, b.Prefix), cmp.Compare(a.Tag, b.Tag))
	})
	return lines
}

func (u *usageBetween) owner(by string, c usage.Client) topOwner {
	if by == byKeyspace {
		return topOwner{Keyspace: u.keyspace(c.Keyspace)}
	}
	return topOwner{Name: cmp.Or(c.Certificate, c.Address, "(others)")}
}

// keyspace names a keyspace, or the keys without one.
func (u *usageBetween) keyspace(id uint32) string {
	if id == usage.NoKeyspace {
		return "(none)"
	}
	return cmp.Or(u.keyspaces[id], fmt.Sprintf("(unknown, ID %d)", id))
}

// addPrefixes adds the samples by prefix.
func (u *usageBetween) addPrefixes(add func(owner topOwner, a usage.Amount, seconds float64)) {
	var stores []usage.Interval
	for _, s := range u.stores {
		stores = append(stores, usage.Interval{Seconds: s.seconds, Clients: s.clients, Samples: s.samples})
	}
	usage.EachPrefix(stores, func(s usage.Sample, seconds float64) {
		owner := topOwner{Prefix: form.Escaped.Show(s.Key)}
		if len(u.keyspaces) > 0 {
			owner.Keyspace = u.keyspace(s.Keyspace)
		}
		add(owner, s.Amount, seconds)
	})
}

// topRows shows the first lines, and adds up the others.
func topRows(t table.Writer, by string, lines []topLine, limit int) {
	who := "client"
	if by == byTag {
		who = "tag"
	}
	head(t, "keyspace", who, "keys that begin with", "share>", "processors>", "reads>", "read>", "writes>", "written>")
	row := func(keyspace, client, prefix string, l *topLine) {
		t.AppendRow(table.Row{
			keyspace, client, prefix, fmt.Sprintf("%.0f %%", 100*l.Share), fmt.Sprintf("%.2f", l.Processors),
			perSecond(l.Reads), rate(l.ReadBytes), perSecond(l.Writes), rate(l.WrittenBytes),
		})
	}
	var others topLine
	for i, l := range lines {
		if i >= limit {
			others.add(&l)
			continue
		}
		if by == byPrefix && l.Prefix == "" {
			l.Prefix = "(various)"
		} else if prefix, err := form.Escaped.Parse(l.Prefix); err == nil { // the line has the form for JSON
			l.Prefix = form.Auto.Show(prefix)
		}
		name := cut(l.Name, longestClient)
		if by == byTag {
			name = cmp.Or(l.Tag, "(no tag)")
		}
		row(l.Keyspace, name, l.Prefix, &l)
	}
	if n := len(lines) - limit; n > 0 {
		text := fmt.Sprintf("(%d others)", n)
		names := map[string][3]string{byKeyspace: {text}, byName: {1: text}, byTag: {1: text}, byPrefix: {2: text}}[by]
		row(names[0], names[1], names[2], &others)
	}
}

// longestClient is the maximum length of a client's name in the table.
const longestClient = 30

// perSecond formats a number of requests.
func perSecond(n float64) string {
	if n > 0 && n < 10 {
		return fmt.Sprintf("%.1f/s", n)
	}
	return fmt.Sprintf("%.0f/s", n)
}
