package spool

import (
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-kv/shoal/spool/internal/machine"
	"github.com/shoal-kv/shoal/spool/queue"
)

// Unreadable is the key in Status.Lost of the rows that the disk has damaged.
const Unreadable = string(machine.Unreadable)

// Status describes a spool. Kept is the sum of HandedOver, Waiting and all Lost.
type Status struct {
	// Reachable is false if the scheduler does not answer.
	Reachable bool `json:"reachable"`
	// Committed counts the rows that were committed at once, since the start of the process.
	Committed uint64 `json:"committed"`
	// Kept, HandedOver, Waiting and Lost count rows since the queue was created. The keys of Lost are reasons.
	Kept       uint64            `json:"kept"`
	HandedOver uint64            `json:"handed_over"`
	Waiting    uint64            `json:"waiting"`
	Lost       map[string]uint64 `json:"lost"`
	// LosersFile is the path of the file of losers, if that has rows.
	LosersFile string `json:"losers_file,omitempty"`
	// InDoubt counts waiting rows that may already be committed; only the cluster knows.
	InDoubt uint64 `json:"in_doubt"`
	// Bytes is the size of the queue on the disk, and MaxSize its limit.
	Bytes   int64 `json:"bytes"`
	MaxSize int64 `json:"max_size"`
	// Oldest is when the oldest of the waiting rows in memory was accepted.
	Oldest *time.Time `json:"oldest,omitempty"`
	// Regions are the regions that did not take the last rows.
	Regions []Pause `json:"regions"`
	// Error is the last reason why rows had to wait. It is empty if none waits, unless the cluster denies the
	// connection.
	Error string `json:"error,omitempty"`
}

// Pause is a region that did not take the last rows. Region is 0 for rows whose region is not known.
type Pause struct {
	Region   uint64 `json:"region"`
	Failures int    `json:"failures"`
	// Next is when the next attempt begins.
	Next time.Time `json:"next"`
}

// Status returns the current state.
func (s *Spool) Status() Status {
	reachable, c := s.reachable() != nil, s.queue.Counts()
	st := Status{
		Reachable: reachable, Kept: c.Accepted, HandedOver: c.HandedOver, Waiting: c.Waiting, Lost: c.Lost,
		InDoubt: c.InDoubt, Bytes: c.Bytes, MaxSize: c.Limit, Regions: []Pause{},
	}
	if s.queue.HasLosers() {
		st.LosersFile = filepath.Join(s.opts.Dir, queue.LosersFile)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	st.Committed = s.committed
	for _, p := range s.machine.Pauses() {
		st.Regions = append(st.Regions, Pause{Region: p.Region, Failures: p.Failures, Next: s.started.Add(p.Until)})
	}
	if len(s.window) > 0 && c.Waiting > 0 {
		at := time.UnixMilli(machine.Millis(s.oldestRow().Accepted))
		st.Oldest = &at
	}
	if s.lastError != nil && c.Waiting > 0 {
		st.Error = s.lastError.Error()
	} else if s.refusal != nil {
		st.Error = s.refusal.Error()
	}
	return st
}

// oldestRow returns the first row of the window, which is not empty. Writes wait for mu, which the caller
// holds, so it searches only after that row has left.
func (s *Spool) oldestRow() queue.Row {
	if _, waits := s.window[s.oldest]; !waits {
		s.oldest = slices.Min(slices.Collect(maps.Keys(s.window)))
	}
	return s.window[s.oldest]
}

// Purge gives up all rows that wait now: they go to the file of losers. Rows that may already be committed
// follow when the cluster has confirmed that they are not.
func (s *Spool) Purge() error {
	if err := s.queue.Purge(); err != nil {
		return err
	}
	s.mu.Lock()
	s.machine.ResumeAll()
	s.mu.Unlock()
	s.wake()
	return nil
}

// The outcomes that the metric of rows distinguishes, besides the reasons of losers.
const (
	outcomeCommitted  = "committed"
	outcomeKept       = "kept"
	outcomeHandedOver = "handed_over"
)

type metrics struct{ rows *prometheus.CounterVec }

func newMetrics(s *Spool, r prometheus.Registerer) (*metrics, error) {
	m := &metrics{rows: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "shoal_spool_rows_total",
		Help: "Rows by outcome: committed at once, kept on the disk, and later handed over; the others are reasons of losers.",
	}, []string{"outcome"})}
	for _, outcome := range []string{
		outcomeCommitted, outcomeKept, outcomeHandedOver, string(machine.Newer), string(machine.Collected),
		string(machine.Expired), string(machine.Purged), string(machine.Refused), queue.Unreadable,
	} {
		m.rows.WithLabelValues(outcome)
	}
	gauge := func(name, help string, value func(Status) float64) prometheus.Collector {
		opts := prometheus.GaugeOpts{Name: name, Help: help}
		return prometheus.NewGaugeFunc(opts, func() float64 { return value(s.Status()) })
	}
	for _, c := range []prometheus.Collector{
		m.rows,
		gauge("shoal_spool_waiting_rows", "Kept rows that wait.", func(st Status) float64 { return float64(st.Waiting) }),
		gauge("shoal_spool_queue_bytes", "Size of the queue on the disk.", func(st Status) float64 { return float64(st.Bytes) }),
		gauge("shoal_spool_queue_max_bytes", "Size at which the queue refuses rows.",
			func(st Status) float64 { return float64(st.MaxSize) }),
		gauge("shoal_spool_oldest_seconds", "Age of the oldest row that waits; 0 if none does.", func(st Status) float64 {
			if st.Oldest == nil {
				return 0
			}
			return time.Since(*st.Oldest).Seconds()
		}),
	} {
		if err := r.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}
