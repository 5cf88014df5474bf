package main

import (
	"path/filepath"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/engine/pebbledb"
	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
	"github.com/shoal-kv/shoal/kv/raftstore/segmentlog"
)

// latency is in microseconds.
type latency struct {
	Count int64   `json:"count"`
	P50   float64 `json:"p50_us"`
	P99   float64 `json:"p99_us"`
	Max   float64 `json:"max_us"`
}

func latencyOf(h *hdrhistogram.Histogram) latency {
	at := func(ns int64) float64 { return float64(ns) / 1e3 }
	return latency{h.TotalCount(), at(h.ValueAtQuantile(50)), at(h.ValueAtQuantile(99)), at(h.Max())}
}

// newHistogram counts nanoseconds, from a microsecond to two minutes.
func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1000, int64(2*time.Minute), 3) }

// result is the result of a scenario. Byte figures are per byte of the proposed payloads.
type result struct {
	Scenario         scenario `json:"scenario"`
	Kept             int      `json:"kept_entries"`
	EntriesPerBatch  float64  `json:"entries_per_batch"`
	Entries          uint64   `json:"entries"`
	EntriesPerSecond float64  `json:"entries_per_second"`
	// OSBytes is the kernel's count of bytes that the process wrote. DeviceBytes is the count of all bytes sent
	// to the disk, which includes the file system's journal and other processes. LogBytes is the log's own count
	// of its batches. TableBytes are not part of LogBytes, and neither are the ZeroBytes that are written while
	// a log of segments grows. MovedBytes is the part of LogBytes from garbage collection.
	OSBytes     float64 `json:"os_bytes"`
	DeviceBytes float64 `json:"device_bytes"`
	LogBytes    float64 `json:"log_bytes"`
	TableBytes  float64 `json:"table_bytes"`
	ZeroBytes   float64 `json:"zero_bytes"`
	MovedBytes  float64 `json:"moved_bytes"`
	// CPU is the time per entry in microseconds, without LoadCPU, which is the time for creating the entry.
	CPU     float64 `json:"cpu_us"`
	LoadCPU float64 `json:"load_cpu_us"`
	Sync    latency `json:"sync"`  // syncs of the log's files
	Write   latency `json:"write"` // waits of the log writer
	// Memory is the process's memory without cached files, Disk the size of the directory, Reopen the time for
	// recovery.
	Memory  int64   `json:"memory_bytes"`
	Disk    int64   `json:"disk_bytes"`
	Reopen  float64 `json:"reopen_ms"`
	Engine  engine  `json:"engine"`
	Elapsed float64 `json:"elapsed_s"`
}

// engine has the log's own counters during the measured time.
type engine struct {
	LogBytes    uint64 `json:"log_bytes"`
	Flushes     uint64 `json:"flushes,omitempty"`
	Compactions uint64 `json:"compactions,omitempty"`
	WriteStalls uint64 `json:"write_stalls,omitempty"`
	MovedBytes  uint64 `json:"moved_bytes,omitempty"`
	MadeBytes   uint64 `json:"segments_made_bytes,omitempty"`
	Recycled    uint64 `json:"segments_recycled,omitempty"`
}

func (e engine) since(b engine) engine {
	return engine{
		e.LogBytes - b.LogBytes, e.Flushes - b.Flushes, e.Compactions - b.Compactions, e.WriteStalls - b.WriteStalls,
		e.MovedBytes - b.MovedBytes, e.MadeBytes - b.MadeBytes, e.Recycled - b.Recycled,
	}
}

// opened is an open log with its engine.
type opened struct {
	log
	count func() engine
	close func() error
}

// open opens a log like the product, but on a watched disk.
func open(s scenario, dir string, disk *watchedDisk) (*opened, error) {
	switch s.Log {
	case "pebble":
		const cacheBytes = 8 << 20 // the same as in kv/node
		db, err := pebbledb.Open(pebbledb.Options{
			Dir: dir, FS: disk, BlockCacheBytes: cacheBytes,
			MemTableBytes: s.MemTableBytes,
		})
		if err != nil {
			return nil, err
		}
		store := logstore.New(db)
		return &opened{
			log: store,
			count: func() engine {
				m := db.Metrics()
				return engine{LogBytes: m.LogBytes, Flushes: m.Flushes, Compactions: m.Compactions, WriteStalls: m.WriteStalls}
			},
			close: func() error {
				if err := store.Close(); err != nil {
					return err
				}
				return db.Close()
			},
		}, nil
	case "segment":
		l, err := segmentlog.Open(segmentlog.Options{Dir: dir, FS: watchedSegments{disk: disk}, SegmentBytes: s.SegmentBytes})
		if err != nil {
			return nil, err
		}
		return &opened{
			log: l,
			count: func() engine {
				m := l.Metrics()
				return engine{LogBytes: m.WrittenBytes, MovedBytes: m.MovedBytes, MadeBytes: m.MadeBytes, Recycled: m.Recycled}
			},
			close: l.Close,
		}, nil
	}
	return nil, errors.Errorf("there is no log %q; it must be pebble or segment", s.Log)
}

// run runs one scenario in an empty directory.
func run(s scenario, dir string) (r result, err error) {
	dir = filepath.Join(dir, "log")
	r.Scenario = s
	l := newLoad(s)
	r.Kept = l.kept()
	disk := newWatchedDisk(vfs.Default)
	o, err := open(s, dir, disk)
	if err != nil {
		return r, err
	}
	err = l.fill(o)
	if err == nil {
		_, err = l.drive(o, s.Warmup, newHistogram())
	}
	if err == nil {
		err = r.measure(l, o, disk, dir)
	}
	if e := o.close(); err == nil {
		err = e
	}
	if err != nil {
		return r, err
	}
	if r.Disk, err = sizeOf(dir); err != nil {
		return r, err
	}
	return r, r.reopen(l, dir)
}

// drive writes batches for this duration and returns the number of entries.
func (l *load) drive(to log, d time.Duration, took *hdrhistogram.Histogram) (entries uint64, err error) {
	for begin, now := time.Now(), time.Now(); now.Sub(begin) < d; {
		updates := l.batch()
		written := time.Now()
		if err := to.Write(updates); err != nil {
			return entries, err
		}
		now = time.Now()
		if err := took.RecordValue(int64(now.Sub(written))); err != nil {
			return entries, errors.Trace(err)
		}
		for i := range updates {
			entries += uint64(len(updates[i].Entries))
		}
	}
	return entries, nil
}

// nowhere is a log that does nothing.
type nowhere struct{ log }

func (nowhere) Write([]logstore.Update) error { return nil }

func (r *result) measure(l *load, o *opened, disk *watchedDisk, dir string) error {
	took := newHistogram()
	disk.reset()
	count, before, begin := o.count(), readUsage(dir), time.Now()
	entries, err := l.drive(o, r.Scenario.Duration, took)
	if err != nil {
		return err
	}
	elapsed, used := time.Since(begin), readUsage(dir).since(before)
	r.Engine = o.count().since(count)
	tables, syncs := disk.read()
	r.Sync = syncs

	// The same load runs on a copy of the regions' state without writing, to measure the cost of the load alone.
	alone := newLoad(r.Scenario)
	before = readUsage(dir)
	idle, err := alone.drive(nowhere{}, min(200*time.Millisecond, r.Scenario.Duration), newHistogram())
	if err != nil {
		return err
	}
	making := readUsage(dir).since(before)

	proposed := float64(entries) * float64(r.Scenario.Size)
	r.Elapsed, r.Entries = elapsed.Seconds(), entries
	r.EntriesPerSecond = float64(entries) / elapsed.Seconds()
	r.Write = latencyOf(took)
	r.EntriesPerBatch = float64(entries) / float64(max(1, r.Write.Count))
	r.OSBytes = float64(used.written) / proposed
	r.DeviceBytes = float64(used.device) / proposed
	r.LogBytes, r.TableBytes = float64(r.Engine.LogBytes)/proposed, float64(tables)/proposed
	r.ZeroBytes = float64(r.Engine.MadeBytes) / proposed
	r.MovedBytes = float64(r.Engine.MovedBytes) / proposed
	r.LoadCPU = float64(making.cpu.Nanoseconds()) / 1e3 / float64(max(1, idle))
	r.CPU = float64(used.cpu.Nanoseconds())/1e3/float64(max(1, entries)) - r.LoadCPU
	r.Memory = used.memory
	return nil
}

// reopen recovers the log, and checks that every region has its entries, and no cut ones.
func (r *result) reopen(l *load, dir string) (err error) {
	begin := time.Now()
	o, err := open(r.Scenario, dir, newWatchedDisk(vfs.Default))
	if err != nil {
		return err
	}
	r.Reopen = float64(time.Since(begin).Microseconds()) / 1e3
	defer func() {
		if e := o.close(); err == nil {
			err = e
		}
	}()
	cutLater := map[uint64]bool{}
	for _, u := range l.cuts {
		cutLater[u.RegionID] = true
	}
	for i := range l.regions {
		g := &l.regions[i]
		entries, err := o.Entries(g.id, g.first, g.next, 0)
		if err != nil {
			return errors.Annotate(err, "after the log was opened again")
		}
		if entries[0].Index != g.first || len(entries[0].Data) != l.Size {
			return errors.Errorf("region %d is not what it was: its first entry is %d of %d bytes", g.id, entries[0].Index,
				len(entries[0].Data))
		}
		if _, err := o.Entries(g.id, g.first-1, g.first, 0); err == nil && !cutLater[g.id] {
			return errors.Errorf("region %d has an entry that was cut: %d", g.id, g.first-1)
		}
		state, err := o.State(g.id)
		if err != nil || state.GetLastIndex() != g.next-1 {
			return errors.Errorf("region %d has lost its state: last index %d, it was %d: %v", g.id, state.GetLastIndex(),
				g.next-1, err)
		}
	}
	return nil
}
