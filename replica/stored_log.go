package replica

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"
	"sync"

	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

// logPart is the part of logstore.Log that a LogStore replaces, and recordPart the part that a StableStore
// replaces.
type (
	logPart interface {
		Write(updates []logstore.Update) error
		Sync() error
		State(region uint64) (*raft_serverpb.RaftLocalState, error)
		Entries(region, lo, hi, maxBytes uint64) ([]eraftpb.Entry, error)
		Size(region uint64) (uint64, error)
		Regions() ([]uint64, error)
	}
	recordPart interface {
		Record(key []byte) ([]byte, error)
		PutRecord(key, value []byte) error
	}
)

// joinedLog is a logstore.Log of two parts, of which at least one is the user's.
type joinedLog struct {
	logPart
	recordPart
	mu sync.Mutex // keeps writes from overlapping
}

func (l *joinedLog) Write(updates []logstore.Update) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.logPart.Write(updates)
}

func (l *joinedLog) Sync() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.logPart.Sync()
}

// PutRecord syncs the log first, because a durable record promises that all earlier writes are durable.
func (l *joinedLog) PutRecord(key, value []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.logPart.Sync(); err != nil {
		return err
	}
	return l.recordPart.PutRecord(key, value)
}

// Close does nothing, because each part has its own owner.
func (*joinedLog) Close() error { return nil }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum covers the place of the bytes too, so that bytes from another place count as damaged.
func checksum(place, b []byte) uint32 {
	return crc32.Update(crc32.Checksum(place, castagnoli), castagnoli, b)
}

// seal appends a checksum to b.
func seal(place, b []byte) []byte { return binary.BigEndian.AppendUint32(b, checksum(place, b)) }

// unseal returns what was passed to seal, and reports whether it is intact.
func unseal(place, sealed []byte) (b []byte, intact bool) {
	n := len(sealed) - crc32.Size
	if n < 0 {
		return nil, false
	}
	return sealed[:n:n], binary.BigEndian.Uint32(sealed[n:]) == checksum(place, sealed[:n])
}

// placeIn returns the place of an entry, or with index 0 that of a log's state.
func placeIn(log, index, term uint64) []byte {
	var b [24]byte
	binary.BigEndian.PutUint64(b[:], log)
	binary.BigEndian.PutUint64(b[8:], index)
	binary.BigEndian.PutUint64(b[16:], term)
	return b[:]
}

// storedRecords is the recordPart of a StableStore.
type storedRecords struct{ store StableStore }

func (r storedRecords) Record(key []byte) ([]byte, error) {
	sealed, err := r.store.Get(key)
	if err != nil || len(sealed) == 0 {
		return nil, errors.Annotate(err, "Config.Stable cannot be read")
	}
	value, intact := unseal(key, sealed)
	if !intact {
		return nil, errors.Errorf("Config.Stable has returned damaged bytes: the record %q has a wrong checksum", key)
	}
	return value, nil
}

func (r storedRecords) PutRecord(key, value []byte) error {
	return errors.Annotate(r.store.Set(key, seal(key, slices.Clone(value))), "Config.Stable has failed a write")
}

// ownerLog is the log whose state is the number of the host. No region has this ID.
const ownerLog = 0

// storedLog is the logPart of a LogStore.
type storedLog struct {
	store LogStore
	// fail stops the host after a failed read, because some callers take any error for a missing entry.
	fail func(error)
	// failure is the error of the first failed write. No other write follows, because the outcome is unknown.
	failure error
	roster  roster
}

func (l *storedLog) Sync() error { return l.write(nil, true) }

func (l *storedLog) Write(updates []logstore.Update) error {
	all, synced := make([]LogUpdate, 0, len(updates)), false
	for i := range updates {
		u := &updates[i]
		if err := u.Check(); err != nil {
			return err
		}
		synced = synced || u.Sync
		if !u.Destroy && !u.Reset && u.CompactTo == 0 && len(u.Entries) == 0 && u.State == nil {
			continue // it only orders messages behind earlier writes
		}
		encoded, err := encodeUpdate(u)
		if err != nil {
			return err
		}
		all = append(all, encoded)
	}
	if l.failure == nil {
		l.failure = l.roster.before(all)
	}
	return l.write(all, synced)
}

func (l *storedLog) write(updates []LogUpdate, synced bool) error {
	if l.failure == nil && (len(updates) > 0 || synced) {
		l.failure = errors.Annotate(l.store.Write(updates, synced), "Config.Log has failed a write")
	}
	if l.failure == nil && synced {
		l.failure = l.roster.synced()
	}
	return l.failure
}

func encodeUpdate(u *logstore.Update) (LogUpdate, error) {
	out := LogUpdate{Log: u.RegionID, Destroy: u.Destroy, Reset: u.Reset, CompactTo: u.CompactTo}
	out.Entries = slices.Grow(out.Entries, len(u.Entries))
	for i := range u.Entries {
		e := &u.Entries[i]
		data := make([]byte, e.Size(), e.Size()+crc32.Size)
		if _, err := e.MarshalToSizedBuffer(data); err != nil {
			return out, err
		}
		out.Entries = append(out.Entries, LogEntry{e.Index, e.Term, seal(placeIn(u.RegionID, e.Index, e.Term), data)})
	}
	if u.State == nil {
		return out, nil
	}
	state, err := u.State.Marshal()
	out.State = seal(placeIn(u.RegionID, 0, 0), state)
	return out, err
}

// failed stops the host, and returns the reason.
func (l *storedLog) failed(err error) error {
	l.fail(err)
	return err
}

// describe returns the store's description of a log, without the checksum of its state.
func (l *storedLog) describe(log uint64) (LogState, error) {
	s, err := l.store.State(log)
	if err != nil {
		return s, l.failed(errors.Annotatef(err, "Config.Log cannot read the state of log %d", log))
	}
	if len(s.State) == 0 && s.Last > 0 { // the first write to a log has its state
		return s, l.failed(errLostLog("the state of log", log))
	}
	if len(s.State) == 0 {
		s.State = nil
		return s, nil
	}
	var intact bool
	if s.State, intact = unseal(placeIn(log, 0, 0), s.State); !intact {
		return s, l.failed(errors.Errorf(
			"Config.Log has returned damaged bytes: the state of log %d has a wrong checksum", log))
	}
	return s, nil
}

func (l *storedLog) State(region uint64) (*raft_serverpb.RaftLocalState, error) {
	s, err := l.describe(region)
	if err != nil || s.State == nil {
		return nil, err
	}
	state := new(raft_serverpb.RaftLocalState)
	if err := state.Unmarshal(s.State); err != nil {
		return nil, l.failed(errors.Annotatef(err, "Config.Log: the state of log %d", region))
	}
	if s.Last > 0 {
		state.LastIndex = s.Last
	}
	return state, nil
}

func (l *storedLog) Entries(region, lo, hi, maxBytes uint64) (entries []eraftpb.Entry, _ error) {
	if lo >= hi {
		return nil, nil
	}
	if maxBytes == 0 || maxBytes > math.MaxInt64 {
		maxBytes = math.MaxInt64
	}
	stored, err := l.read(region, lo, hi, maxBytes)
	if err != nil {
		return nil, err
	}
	size := uint64(0)
	for i, e := range stored[:min(uint64(len(stored)), hi-lo)] {
		if size += uint64(len(e.Data)); size > maxBytes && i > 0 {
			break
		}
		var entry eraftpb.Entry
		data, intact := unseal(placeIn(region, lo+uint64(i), e.Term), e.Data)
		if !intact || entry.Unmarshal(data) != nil {
			return nil, l.failed(errors.Errorf("Config.Log has returned damaged bytes: entry %d of log %d has a wrong "+
				"checksum, or is another entry", lo+uint64(i), region))
		}
		entries = append(entries, entry)
	}
	return entries, nil
}

// read returns at least the entry lo. The raftstore takes a GapError for a compaction, and would ask again
// and again for an entry that the store has lost. So read makes sure that the entry is outside of the log. A
// Write may run between its calls, so one contradiction proves nothing.
func (l *storedLog) read(log, lo, hi, maxBytes uint64) ([]LogEntry, error) {
	const attempts = 3
	for range attempts {
		entries, err := l.store.Entries(log, lo, hi, maxBytes)
		if err != nil {
			return nil, l.failed(errors.Annotatef(err, "Config.Log cannot read entry %d of log %d", lo, log))
		}
		if len(entries) > 0 {
			return entries, nil
		}
		s, err := l.describe(log)
		if err != nil {
			return nil, err
		}
		if lo < s.First || lo > s.Last {
			return nil, &logstore.GapError{RegionID: log, Lo: lo, Hi: hi, Missing: lo}
		}
	}
	return nil, l.failed(errors.Errorf("Config.Log has lost entry %d of log %d", lo, log))
}

// Size reads the whole log. The raftstore asks at the start, so a host with a damaged entry does not start.
func (l *storedLog) Size(region uint64) (size uint64, _ error) {
	const atOnce = 1 << 20
	s, err := l.describe(region)
	if err != nil {
		return 0, err
	}
	for next := s.First; next > 0 && next <= s.Last; {
		entries, err := l.Entries(region, next, s.Last+1, atOnce)
		if err != nil {
			return 0, err
		}
		for i := range entries {
			size += uint64(entries[i].Size())
		}
		next += uint64(len(entries))
	}
	return size, nil
}

func (l *storedLog) Regions() ([]uint64, error) {
	logs, err := l.store.Logs()
	if err != nil {
		return nil, l.failed(errors.Annotate(err, "Config.Log cannot list its logs"))
	}
	slices.Sort(logs)
	return slices.DeleteFunc(logs, func(log uint64) bool { return log == ownerLog }), nil
}

// Owner implements owned.
func (l *storedLog) Owner() (uint64, error) {
	s, err := l.describe(ownerLog)
	return decodeOwner(s.State), err
}

// SetOwner implements owned.
func (l *storedLog) SetOwner(number uint64) error {
	return l.write([]LogUpdate{{Log: ownerLog, State: seal(placeIn(ownerLog, 0, 0), encodeOwner(number))}}, true)
}
