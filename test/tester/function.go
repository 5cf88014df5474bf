package tester

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// These are the limits in the manual. They are not imported, so that a change of the product's is noticed.
const (
	defaultMaxKey, maxBytes, maxKeys = 8 << 10, 8 << 20, 100_000
	// A value may have "just below" maxBytes, and a put that expires counts as "several" keys.
	justBelow, several = 64 << 10, 4
	minTTL, maxTTL     = 2 * second, 365 * 24 * 3600 * second
	reservedPrefix     = "\xff\xffshoal/"
)

const (
	// lockPrefix begins the keys of locks, which the programs write in no other way.
	lockPrefix = "l/"
	// shortTTL is the longest TTL whose end a run awaits.
	shortTTL = 5 * second
)

func (k Key) isReserved() bool { return strings.HasPrefix(string(k), reservedPrefix) }

func (k Key) isOfKeyspaces() bool { return k != "" && (k[0] == 'r' || k[0] == 'x') }

func (k Key) isLock() bool { return strings.HasPrefix(string(k), lockPrefix) }

// checkKey records the errors that a key must or may cause. The read of a key that is too long to be written
// may fail, or find the key absent.
func (t *thread) checkKey(r *Record, k Key, writes bool) {
	switch {
	case k.isReserved() && !writes && r.Client == httpClient: // a GET finds it absent, and a batch refuses it
		r.may(invalid)
	case k == "" || k.isReserved() || t.Outside && k.isOfKeyspaces():
		r.must(invalid)
	case len(k) > t.MaxKey && writes:
		r.must(tooLarge)
	case len(k) > t.MaxKey:
		r.may(tooLarge)
	}
}

func (r *Record) checkTTL(ttl Micros) {
	if ttl < minTTL || ttl > maxTTL || ttl%second != 0 {
		r.must(invalid)
	}
}

// checkTotal applies the limits of a transaction. A total that is not final may still shrink.
func (r *Record) checkTotal(keys, size int, final bool) {
	exceeds := keys > maxKeys || size > maxBytes
	if exceeds && final {
		r.must(tooLarge)
	} else if exceeds || size > maxBytes-justBelow {
		r.may(tooLarge)
	}
}

// newWrite returns a step's write of a key. n distinguishes the values of one record.
func (t *thread) newWrite(r *Record, s *Step, key Key, n int) write {
	t.checkKey(r, key, true)
	w := write{Write: Write{Key: key, Adds: s.computes()}}
	if s.Op != "put" {
		w.By, w.TTL, w.Keeps = s.By, s.Time, either(s.Op == "max" || s.Op == "min", s.Op, "")
		if w.TTL != 0 && len(key) > defaultMaxKey {
			r.must(tooLarge)
		}
		return w
	}
	name := fmt.Sprintf("%s.%d;", r.ID, n)
	switch {
	case s.Number:
		w.data = strconv.AppendInt(nil, s.By-int64(crc32.ChecksumIEEE([]byte(name))), 10)
	case s.Time == 0 && (!s.Leased || t.lease == nil):
		w.data = fill(lasting+name, s.Size)
	case s.Time == 0:
		w.data, w.lease, w.Lease = fill(fleeting+name, max(s.Size, len(name)+1)), t.lease, t.lease.id()
	default:
		r.checkTTL(s.Time)
		first := either(s.Time <= shortTTL, fleeting, lasting)
		w.data, w.TTL = fill(first+name, max(s.Size, len(name)+1)), s.Time
	}
	if (w.TTL != 0 || w.Lease != "") && len(key) > defaultMaxKey { // a later write may still replace it
		r.may(tooLarge)
	}
	w.Value = valueOf(w.data)
	return w
}

func fill(text string, size int) []byte { return bytes.Repeat([]byte(text), size/len(text)+1)[:size] }

// function is one run of a transaction's function. It keeps its own buffer of writes, with which it separates
// what a read shows of the snapshot from what it must show of these writes.
type function struct {
	*thread
	call   *Call
	record *Record
	tx     transaction

	buffer map[Key]write
	// written is the size of the buffer, and puts the number of all values so far.
	written, puts int
	// read has the keys that the commit depends on, and readBytes their size.
	read             map[Key]bool
	readBytes, scans int
	// versions has the versions that the present step has returned.
	versions map[Key]uint64
}

func (f *function) run(a *attempt, run int) error {
	var first error
	for i := 0; ; i++ {
		// Some clients notice a wrong step only at the commit, and a later step could replace it.
		last := i == len(f.call.Steps) || len(f.record.Must) > 0 && !f.call.Careless
		if e := a.ending; run >= e.Run && (i == e.Step || last && i < e.Step) {
			a.arm()
			switch e.How {
			case "error":
				return errGaveUp
			case "panic":
				panic(errGaveUp)
			}
		}
		if last {
			break
		}
		s := &f.call.Steps[i]
		called, err := f.step(s)
		if err != nil && (!f.call.Careless || errors.As(err, new(brokenPromise))) {
			return err
		}
		if first != nil && called && err == nil {
			f.record.wrong("step %d (%s) succeeds after the error %v", i, s.Op, first)
		}
		if first == nil {
			first = err
		}
	}
	f.record.ignored = first
	f.prepareCommit()
	return nil
}

func (f *function) prepareCommit() {
	r, expiring := f.record, 0
	for _, key := range slices.Sorted(maps.Keys(f.buffer)) {
		w := f.buffer[key].Write
		r.Writes = append(r.Writes, w)
		if w.TTL != 0 || w.Lease != "" {
			expiring++
		}
	}
	if len(r.Writes) == 0 {
		return
	}
	r.checkTotal(len(r.Writes), f.written, true)
	r.checkTotal(len(r.Writes)+several*expiring, f.written+several*expiring*f.MaxKey, false)
	r.checkTotal(len(f.read), f.readBytes, true)
	if r.Promise.Weak {
		r.Snapshot, _ = f.tx.timestamp()
	}
	f.announce(r)
}

// step reports whether it has called the client.
func (f *function) step(s *Step) (called bool, err error) {
	switch s.Op {
	case "pause":
		time.Sleep(s.Time.Duration())
		return false, nil
	case "get", "get-many":
		return true, f.get(s)
	case "scan":
		return true, f.scan(s)
	case "delete-range":
		return true, f.deleteRange(s)
	case "fence":
		return f.lock != nil, f.fence()
	}
	for _, key := range s.keys() {
		f.puts++
		if err := f.write(f.newWrite(f.record, s, key, f.puts)); err != nil {
			return true, err
		}
	}
	return true, nil
}

func (f *function) write(w write) error {
	if f.call.Op == "view" {
		f.record.must(invalid)
	}
	old, whole := f.buffer[w.Key], w
	if _, buffered := f.buffer[w.Key]; buffered && w.Adds {
		base, ok := old, false
		if old.Adds && old.Keeps != w.Keeps { // the client reads the key
			if !f.tx.buffers() {
				return nil
			}
			values, err := f.getValues(&Step{Op: "get", Keys: []Key{w.Key}})
			if err != nil {
				return err
			}
			base = write{Write: Write{Key: w.Key, Value: valueOf(values[0])}}
		}
		if whole, ok = base.then(w.Write); !ok && !f.tx.buffers() {
			return nil
		} else if !ok {
			f.record.must(notInteger)
		}
	}
	f.note(whole)
	if f.tx.buffers() {
		return f.tx.write(w)
	}
	return f.tx.write(whole)
}

// note replaces the write of a key in the buffer.
func (f *function) note(w write) {
	old := f.buffer[w.Key]
	f.buffer[w.Key] = w
	f.written += len(w.Key) + len(w.data) - len(old.Key) - len(old.data)
	f.record.checkTotal(len(f.buffer), f.written, false)
}

// deleteRange deletes a range. It finds the keys with a scan that causes no conflict (Peek), but records the
// scan as an ordinary one. So the history shows whether the deletion itself depends on its range.
func (f *function) deleteRange(s *Step) error {
	r, reads := f.record, len(f.record.Reads)
	if err := f.scan(&Step{Span: s.Span, Prefix: s.Prefix, KeysOnly: true, Peek: true}); err != nil {
		return err
	}
	scanned := &r.Scanned[len(r.Scanned)-1]
	scanned.Peek = false
	for i := reads; i < len(r.Reads); i++ {
		r.Reads[i].Peek = false
	}
	for _, key := range scanned.Rows {
		f.note(write{Write: Write{Key: key}})
	}
	return f.tx.(richTransaction).deleteRange(s)
}

// reader returns the transaction for a step that reads.
func (f *function) reader(s *Step) transaction {
	if !s.Peek && !s.Versions {
		return f.tx
	}
	f.versions = map[Key]uint64{}
	return f.tx.(richTransaction).reader(s, f.versions)
}

// then returns the write that has the effect of w and a later one with Adds.
func (w write) then(next Write) (write, bool) {
	if w.Adds {
		by, ok := next.over(Value(strconv.FormatInt(w.By, 10)))
		w.By, _ = strconv.ParseInt(string(by), 10, 64)
		return w, ok
	}
	sum, ok := next.over(w.Value)
	return write{Write: Write{Key: w.Key, Value: sum}, data: []byte(sum)}, ok
}

// visible returns the write of a key that a read must see.
func (f *function) visible(buffer map[Key]write, key Key) (w write, ok bool) {
	if f.tx.buffers() {
		w, ok = buffer[key]
	}
	return w, ok
}

// saw records what a value shows of the snapshot.
func (f *function) saw(s *Step, buffer map[Key]write, key Key, data []byte) {
	r, value, version := f.record, valueOf(data), either(s.Versions, f.versions[key], 0)
	switch w, own := f.visible(buffer, key); {
	case s.Versions && (version != 0) != (!own && (data != nil || s.KeysOnly)):
		r.wrong("%q is %q with the version %d; the transaction has written it: %t", key, value, version, own)
	case s.KeysOnly && (data != nil || own && !w.Adds && w.Value == ""):
		r.wrong("a scan of keys returns %q with the value %q, or after its deletion", key, value)
	case !own:
		r.Reads = append(r.Reads, Read{Key: key, Value: value, Exists: s.KeysOnly, Version: version, Peek: s.Peek})
	case s.KeysOnly:
	case w.Keeps != "":
		r.Reads = append(r.Reads, Read{Key: key, Value: value, Through: &w.Write, Peek: s.Peek})
	case w.Adds:
		before, ok := value.plus(-w.By)
		if !ok || value == "" {
			r.wrong("%q is %q after the transaction has added %d", key, value, w.By)
		}
		r.Reads = append(r.Reads, Read{Key: key, Value: before, OrAbsent: before == "0", Peek: s.Peek})
	case value != w.Value:
		r.wrong("%q is %q after the transaction has made it %q", key, value, w.Value)
	}
}

// willRead records which errors a read may return.
func (f *function) willRead() {
	if f.call.Op == "update" {
		f.record.checkTotal(len(f.read)+f.scans+several, f.readBytes, false)
	}
	for _, w := range f.buffer {
		if w.Adds {
			f.record.may(notInteger)
			break
		}
	}
}

// learnSnapshot records the timestamp of the snapshot. Call it only after a read: a client that has chosen
// its snapshot no longer waits for the turn at a key.
func (f *function) learnSnapshot() (err error) {
	if f.record.Snapshot == 0 {
		f.record.Snapshot, err = f.tx.timestamp()
	}
	return err
}

func (f *function) get(s *Step) error {
	_, err := f.getValues(s)
	return err
}

func (f *function) getValues(s *Step) ([][]byte, error) {
	keys := s.keys()
	for _, key := range keys {
		f.checkKey(f.record, key, false)
		if w, own := f.visible(f.buffer, key); (!own || w.Adds) && !f.read[key] && !s.Peek {
			f.read[key] = true
			f.readBytes += len(key)
		}
	}
	f.willRead()
	values, err := f.reader(s).get(keys, s.Op == "get-many")
	if err == nil {
		err = f.learnSnapshot()
	}
	if err != nil {
		return nil, err
	}
	if len(values) != len(keys) {
		return nil, broken("%d keys have %d values", len(keys), len(values))
	}
	for i, key := range keys {
		f.saw(s, f.buffer, key, values[i])
	}
	return values, nil
}

func (f *function) fence() error {
	if f.lock == nil {
		return nil
	}
	f.scans += several
	f.willRead()
	err := f.tx.fence(f.lock)
	if err == nil {
		err = f.learnSnapshot()
	}
	if err == nil {
		f.record.Reads = append(f.record.Reads, Read{Key: f.leasing.Key, Value: Value(f.lease.id())})
	}
	return err
}

func (f *function) scan(s *Step) (err error) {
	f.scans += several
	f.willRead()
	r, before := f.record, maps.Clone(f.buffer)
	passed, stopped := Scanned{Span: s.span(), Peek: s.Peek}, false
	var inLoop error
	err = f.reader(s).scan(s, func(key Key, value []byte) bool {
		n := len(passed.Rows)
		if stopped || !passed.contains(key) || n > 0 && (key == passed.Rows[n-1] || key < passed.Rows[n-1] != s.Reverse) {
			r.wrong("a scan of %q returns %q after %d rows", s.span(), key, n)
		}
		if inLoop = f.learnSnapshot(); inLoop != nil {
			return false
		}
		passed.Rows = append(passed.Rows, key)
		f.saw(s, before, key, value)
		if s.Consume && !key.isLock() {
			inLoop = f.write(write{Write: Write{Key: key}})
		}
		stopped = n+1 == s.Limit || n+1 == s.Break
		return inLoop == nil && n+1 != s.Break
	})
	if err == nil {
		err = inLoop
	}
	if err == nil {
		err = f.learnSnapshot()
	}
	if err != nil {
		return err
	}
	if stopped && s.Reverse {
		passed.Start = passed.Rows[len(passed.Rows)-1]
	} else if stopped {
		passed.End = passed.Rows[len(passed.Rows)-1] + "\x00"
	}
	slices.Sort(passed.Rows)
	for key := range before {
		if w, own := f.visible(before, key); own && passed.contains(key) {
			passed.Hidden = append(passed.Hidden, key)
			if _, found := slices.BinarySearch(passed.Rows, key); !found && (w.Adds || w.Value != "") {
				r.wrong("a scan of %q lacks %q, which its transaction has written", passed.Span, key)
			}
		}
	}
	slices.Sort(passed.Hidden)
	r.Scanned = append(r.Scanned, passed)
	return nil
}
