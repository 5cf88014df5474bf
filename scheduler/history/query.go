package history

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/proto/registration"
)

const (
	// reportedAfter is the age at which all running stores have reported a moment: a heartbeat's interval, and
	// a little more. A later step would lack some stores, and show a drop of the requests.
	reportedAfter = 12 * time.Second
	// fewestSteps is the length of the charts of a history that has just begun.
	fewestSteps = 12
	// shownStores is the number of stores in a chart and in the lanes, and shownSlow that of slow requests.
	shownStores, shownSlow = 8, 20
	// SlowP99 is the latency of requests or syncs above which a lane marks a store as slow.
	SlowP99 = 200 * time.Millisecond
)

// Query selects a part of the history.
type Query struct {
	From, To time.Time
	// Store limits series, lanes and slow requests to one store, unless it is 0.
	Store uint64
}

// Charts is a part of the history, in steps of equal length.
type Charts struct {
	// From is the beginning of the first step, and Step the length of each, in milliseconds.
	From  int64 `json:"from"`
	Step  int64 `json:"step"`
	Steps int   `json:"steps"`
	// Series has the metrics of all selected stores together, by name.
	Series map[string]Series `json:"series"`
	// ByStore has, for some metrics, the stores with the highest peaks, ordered by ID.
	ByStore map[string][]StoreSeries `json:"by_store"`
	// Stores is the number of stores in the range. Lanes has those with the most trouble, ordered by ID.
	Stores int    `json:"stores"`
	Lanes  []Lane `json:"lanes"`
	// Uncounted are the stores that have reported without their activity. The series lack their part.
	Uncounted []uint64      `json:"uncounted,omitempty"`
	Heat      HeatMap       `json:"heat"`
	Events    []Event       `json:"events,omitempty"`
	Slow      []SlowRequest `json:"slow,omitempty"`
}

// StoreSeries is a metric of one store.
type StoreSeries struct {
	Store  uint64 `json:"store"`
	Values Series `json:"values"`
}

// Lane is the state of a store over time, with one letter for each step.
type Lane struct {
	Store  uint64 `json:"store"`
	States string `json:"states"`
}

// The letters of a lane.
const (
	unknown   = '-'
	up        = 'u'
	uncounted = 'n' // up, without numbers
	slow      = 's'
	silent    = 'x'
)

// Charts returns a part of the history, from the finest tier that reaches back to its beginning. The range is
// cut to the recorded time, and has no steps if it lies outside.
func (h *History) Charts(now time.Time, q Query) *Charts {
	h.querying.Lock()
	defer h.querying.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	to := max(0, min(q.To.UnixMilli(), now.Add(-reportedAfter).UnixMilli()))
	from := max(q.From.UnixMilli(), min(h.oldest(to), to-(fewestSteps-1)*tiers[0].step))
	from = max(0, from, now.Add(-Span).UnixMilli())
	w := window{History: h}
	for w.tier < coarsest && from < now.UnixMilli()-tiers[w.tier].span {
		w.tier++
	}
	step := tiers[w.tier].step
	w.first, w.steps = from/step, int(max(0, to/step-from/step+1))
	w.open = (to/step+1)*step > now.Add(-reportedAfter).UnixMilli()
	c := &Charts{From: w.first * step, Step: step, Steps: w.steps}
	w.addStores(c, q.Store)
	w.addOutages(c)
	samples := make([][]Range, w.steps)
	w.each(func(i int, in *chunk, step int) { samples[i] = in.Heat[step] })
	c.Heat = heatMap(samples)
	w.addLists(c, q)
	return c
}

// oldest returns the beginning of the recorded time, or none if that is earlier.
func (h *History) oldest(none int64) int64 {
	oldest := none
	for i, t := range tiers {
		first := none
		for id, c := range h.chunks {
			if id.tier == i && id.from() < first {
				first = min(first, id.from()+int64(c.firstStep())*t.step)
			}
		}
		if i == 0 || first+t.step <= oldest { // otherwise a finer tier knows the time more exactly
			oldest = first
		}
	}
	return oldest
}

// firstStep returns the index of the first step with a store or a sample.
func (c *chunk) firstStep() int {
	for i := range chunkSteps {
		if len(c.Heat[i]) > 0 {
			return i
		}
		for _, cells := range c.Stores {
			if cells[i].Heard || cells[i].Silent {
				return i
			}
		}
	}
	return chunkSteps
}

// window is some steps of a tier.
type window struct {
	*History
	tier  int
	first int64
	steps int
	// open is set if some stores may not have reported the whole last step yet.
	open bool
}

// each calls f for each step that has a chunk, with its index in the window and in the chunk.
func (w window) each(f func(i int, in *chunk, step int)) {
	for i := range w.steps {
		step := w.first + int64(i)
		if c := w.chunks[chunkID{w.tier, step / chunkSteps}]; c != nil {
			f(i, c, int(step%chunkSteps))
		}
	}
}

// cells returns each store's cells, some of which are nil, and the longest covered time of each step.
func (w window) cells(only uint64) (map[uint64][]*cell, []uint32) {
	stores, covered := make(map[uint64][]*cell), make([]uint32, w.steps)
	w.each(func(i int, in *chunk, step int) {
		for id, cells := range in.Stores {
			if c := &cells[step]; (only == 0 || id == only) && (c.Heard || c.Silent) {
				if stores[id] == nil {
					stores[id] = make([]*cell, w.steps)
				}
				stores[id][i], covered[i] = c, max(covered[i], c.Covered)
			}
		}
	})
	return stores, covered
}

func (w window) addStores(c *Charts, only uint64) {
	stores, covered := w.cells(only)
	c.Stores, c.Series, c.ByStore = len(stores), make(map[string]Series), make(map[string][]StoreSeries)
	c.Lanes = []Lane{}
	all, one := make([]sum, w.steps), make([]sum, w.steps)
	for _, id := range slices.Sorted(maps.Keys(stores)) {
		clear(one)
		states := []byte(strings.Repeat(string(unknown), w.steps))
		for i, cell := range stores[id] {
			if cell == nil {
				continue
			}
			one[i].add(cell, cell.Covered)
			states[i] = stateOf(cell, &one[i])
			// A store that died early in a step must not count as if it had served throughout. In an open step,
			// however, it is merely the next heartbeat that is missing.
			if w.open && i == w.steps-1 {
				all[i].add(cell, cell.Covered)
			} else {
				all[i].add(cell, covered[i])
			}
		}
		c.Lanes = append(c.Lanes, Lane{id, string(states)})
		if slices.Contains(states, uncounted) {
			c.Uncounted = append(c.Uncounted, id)
		}
		for _, m := range metrics {
			if m.byStore {
				c.ByStore[m.name] = append(c.ByStore[m.name], StoreSeries{id, m.series(one)})
			}
		}
	}
	for _, m := range metrics {
		if c.Series[m.name] = m.series(all); m.byStore {
			c.ByStore[m.name] = highest(c.ByStore[m.name], func(s StoreSeries) float64 { return s.Values.peak() })
		}
	}
	c.Lanes = highest(c.Lanes, func(l Lane) float64 {
		return float64(w.steps*strings.Count(l.States, string(silent)) + strings.Count(l.States, string(slow)))
	})
}

// addOutages adds the series of unavailable regions, which is that of the whole cluster. A request for such a
// region fails in its client, after a timeout: stores count it as retried, or never see it. So the number of
// failed requests is unknown then, and must not appear as zero.
func (w window) addOutages(c *Charts) {
	unavailable, failed := slices.Repeat(Series{missing}, w.steps), c.Series["failed"]
	w.each(func(i int, in *chunk, step int) {
		if in.Unavailable[step] > 0 || len(in.Heat[step]) > 0 {
			unavailable[i] = float64(in.Unavailable[step])
		}
		if unavailable[i] > 0 && failed[i] == 0 {
			failed[i] = missing
		}
	})
	c.Series["unavailable"] = unavailable
}

func stateOf(c *cell, s *sum) byte {
	limit := SlowP99.Seconds()
	switch {
	case c.Silent:
		return silent
	case c.Uncounted && c.Covered == 0:
		return uncounted
	case s.reads.quantile(0.99, registration.RequestBound) > limit,
		s.writes.quantile(0.99, registration.RequestBound) > limit,
		s.syncs.quantile(0.99, registration.SyncBound) > limit:
		return slow
	}
	return up
}

// highest returns the shownStores items with the highest scores, in their order.
func highest[T any](items []T, score func(T) float64) []T {
	order, scores := make([]int, len(items)), make([]float64, len(items))
	for i, item := range items {
		order[i], scores[i] = i, score(item)
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(scores[b], scores[a]) })
	kept := []T{}
	for _, i := range slices.Sorted(slices.Values(order[:min(len(order), shownStores)])) {
		kept = append(kept, items[i])
	}
	return kept
}

// addLists adds the events and the slowest requests. They need not wait for all stores' reports, so they
// reach to the end of the query.
func (w window) addLists(c *Charts, q Query) {
	within := func(at int64) bool { return at >= min(c.From, q.From.UnixMilli()) && at <= q.To.UnixMilli() }
	for id, in := range w.chunks {
		for _, e := range in.Events {
			if within(e.First) {
				c.Events = append(c.Events, e)
			}
		}
		for _, s := range in.Slow {
			if id.tier == w.tier && within(s.At) && (q.Store == 0 || s.Store == q.Store) {
				c.Slow = append(c.Slow, s)
			}
		}
	}
	slices.SortFunc(c.Events, func(a, b Event) int {
		return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.ID, b.ID))
	})
	slices.SortFunc(c.Slow, func(a, b SlowRequest) int { return cmp.Compare(a.At, b.At) })
	c.Slow = slowest(c.Slow, shownSlow)
}
