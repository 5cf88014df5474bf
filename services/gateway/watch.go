package gateway

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
)

// heartbeat is the longest time between two events. Proxies close a connection that is silent.
const heartbeat = 9 * time.Second

// tooOldID is the ID of a server-sent event with the error too_old. An EventSource reconnects whenever an
// answer with status 200 ends. From its last timestamp it would get the same error again and again, because
// the stores report missing changes only after the answer has begun. With this ID it gets status 410 from
// every gateway, and closes.
const tooOldID = "too_old"

// watcher is a call of /watch.
type watcher struct {
	*call
	// keys is the watched range, which may be a single key.
	keys keyrange.Range
	// narrow is set while the watcher catches up on a feed of only these keys (advance.go).
	narrow bool
	// live is the shared feed of present changes. past is the feed on which the watcher catches up, or nil.
	live, past *feed
	// at is the position up to which the watcher has its changes.
	at uint64
	// consumer is nil unless the watch has a name.
	consumer *kvclient.Cursor
}

func (c *call) watch() error {
	p := &c.params
	w := &watcher{call: c, keys: p.keyRange()}
	n := need{scans: []keyrange.Range{w.keys}}
	if p.has("key") {
		key := c.key()
		w.keys, n = keyrange.Range{Start: key, End: keyrange.After(key)}, need{keys: [][]byte{key}}
	}
	if p.has("key") && (p.has("prefix") || p.has("start") || p.has("end")) {
		p.invalid("a watch has a key or a prefix, not both, and a key has no start or end")
	}
	wait := p.duration("wait", 0, maxWait)
	w.at = p.timestamp("from", p.values.Get("from"), p.has("from"))
	if last := c.r.Header.Get("Last-Event-ID"); last == tooOldID {
		p.fail(errcode.Errorf(errcode.TooOld, "this watch has missed changes: scan again, and begin a new watch from there"))
	} else if p.has("cursor") {
		n.write, n.keys = true, append(n.keys, reservedKey)
		w.resumeConsumer(last)
	} else if last != "" {
		w.at = p.timestamp("Last-Event-ID", last, true)
	}
	old := p.flag("old")
	if err := c.open(n); err != nil {
		return err
	}
	if w.client.Raw() && (w.at != 0 || wait > 0 || old) {
		return errcode.Errorf(errcode.Unsupported,
			"raw keys have no history, so their watches have neither from nor wait, nor old: use a stream, or /keys/KEY?wait")
	}
	defer func() {
		c.gateway.feeds.leave(w.live)
		c.gateway.feeds.leave(w.past)
	}()
	switch err := w.join(); {
	case err != nil:
		return err
	case w.client.Raw():
		return w.streamRaw()
	case wait > 0:
		return w.poll(wait)
	}
	return w.stream()
}

// join joins the shared feed. Then it checks the watcher's first position, or chooses the present.
func (w *watcher) join() (err error) {
	if w.live, err = w.joinFeed(w.keys.CommonPrefix()); err != nil {
		return err
	}
	level := kvclient.Level{At: w.at}
	if w.consumer == nil { // a consumer may be older than the safe point, and its feed checks how old
		level.SafePoint = w.state.oldest(w.keyspace)
	}
	s, err := w.client.Snapshot(w.limited(), level)
	w.at = s.TS
	return err
}

// interrupted returns an error if a call that waits must end.
func (c *call) interrupted() error {
	switch {
	case c.gateway.draining.Err() != nil:
		return errStopping
	case isClosed(c.state.replaced):
		return c.recheck()
	}
	return c.r.Context().Err()
}

// await waits until a channel is ready, a timer fires, or the call is interrupted.
func (c *call) await(ready <-chan struct{}, timer <-chan time.Time) (fired bool, err error) {
	for ; err == nil; err = c.interrupted() {
		select {
		case <-ready:
			return false, nil
		case <-timer:
			return true, nil
		case <-c.state.replaced:
		case <-c.gateway.draining.Done():
		case <-c.r.Context().Done():
		}
	}
	return false, err
}

func (w *watcher) stream() error {
	w.beginStream()
	err := w.send(nil, w.at, false)
	for err == nil {
		var changes []change
		if changes, err = w.next(heartbeat); err == nil {
			err = w.send(changes, w.at, false)
		}
	}
	return err
}

// poll answers with the first event that has changes, or with an empty one when the time is over.
func (w *watcher) poll(wait time.Duration) error {
	changes, err := w.nextOfPoll(wait)
	if err != nil && err != errStopping {
		return err
	}
	if err := w.advanceConsumer(changes); err != nil {
		return err
	}
	w.begin(http.StatusOK, jsonType)
	w.writeEvent(changes, w.at, false)
	w.write("\n")
	return nil
}

// streamRaw sends the present values of raw keys, then their changes. It begins again whenever the feed does,
// and when it has fallen behind the feed's log. The changes that happen during a scan are sent after it, and
// may be older than its values. So the events have no timestamp until the feed has passed the scan's end.
func (w *watcher) streamRaw() error {
	w.beginStream()
	var scanned, ts uint64
	for sent := (time.Time{}); ; {
		v, last := w.live.view(), ts
		var changes []change
		err := cmp.Or(v.err, w.interrupted())
		switch {
		case err != nil:
		case v.resolved == 0:
			ts = 0
		case w.at < v.floor:
			w.at, ts, sent = v.head, 0, time.Now()
			scanned, err = w.sendScan()
		default:
			if changes, w.at = v.after(w.at, w.keys); w.at == v.head && v.resolved >= scanned {
				ts = v.resolved
			}
		}
		switch left := heartbeat - time.Since(sent); {
		case err != nil:
		case len(changes) > 0 || (last == 0) != (ts == 0) || left <= 0:
			err, sent = w.send(changes, ts, false), time.Now()
		case ts == 0: // the feed wakes no watcher for a resolved timestamp
			_, err = w.await(v.changed, time.After(heartbeat/50))
		default:
			_, err = w.await(v.changed, time.After(left))
		}
		if err != nil {
			return err
		}
	}
}

// sendScan sends all present values, and returns a timestamp from after the scan.
func (w *watcher) sendScan() (ts uint64, err error) {
	q := kvclient.Scan{Range: w.keys, Versions: true, Admit: w.hold}
	for first, more := true, true; more; first = false {
		var rows []kvclient.Row
		rows, more, err = w.client.Page(w.limited(), kvclient.Snapshot{}, q, maxRows)
		if err := cmp.Or(err, w.interrupted()); err != nil { // a slow client can make the scan take long
			return 0, err
		}
		changes := make([]change, len(rows))
		for i, r := range rows {
			changes[i].Row, q.Start = r, keyrange.After(r.Key)
		}
		if err := w.send(changes, 0, first); err != nil {
			return 0, err
		}
	}
	ts, err = w.client.Timestamp(w.limited())
	return ts, cmp.Or(err, w.hold(0))
}

// awaitKey reads a key until it differs from the known versions, or the time is over.
func (c *call) awaitKey(key []byte, wait time.Duration, known tags) (kvclient.Row, error) {
	for end := time.Now().Add(wait); ; {
		// The feed comes first. A change between a read and the beginning of the feed would be missed.
		f, err := c.joinFeed(key)
		if err != nil {
			return kvclient.Row{}, err
		}
		v, err := c.followKey(f, key, end, known)
		c.gateway.feeds.leave(f)
		// If the feed has lost changes, a new feed and a new read replace them.
		if !overwhelmed(err) || err != f.failure() {
			return v, err
		}
	}
}

// followKey is awaitKey for as long as one feed lasts.
func (c *call) followKey(f *feed, key []byte, end time.Time, known tags) (kvclient.Row, error) {
	woken := make(chan struct{}, 1)
	defer f.subscribe(key, woken)()
	for {
		v, err := c.readKey(kvclient.Level{}, key)
		left := time.Until(end)
		if err != nil || known.changed(&v) || left <= 0 {
			return v, err
		}
		if v.TTL > 0 && v.TTL <= uint64(left/time.Second) { // an expiry is no change in the feed
			left = time.Duration(v.TTL) * time.Second
		}
		if err = f.failure(); err == nil {
			_, err = c.await(woken, time.After(left))
		}
		if err == errStopping {
			end = time.Now()
		} else if err != nil {
			return kvclient.Row{}, err
		}
	}
}

// serverSentEvents reports whether the call is a stream for an EventSource. The others are NDJSON.
func (c *call) serverSentEvents() bool {
	return c.route == "GET watch" && !c.params.has("wait") && strings.Contains(c.r.Header.Get("Accept"), "text/event-stream")
}

func (c *call) beginStream() {
	c.w.Header().Set("X-Accel-Buffering", "no") // or nginx holds the events back
	if !c.serverSentEvents() {
		c.begin(http.StatusOK, "application/x-ndjson")
		return
	}
	c.begin(http.StatusOK, "text/event-stream")
	c.write("retry: 1000\n")
}

// sendEvent sends the JSON that write writes, on one line. id may be empty.
func (c *call) sendEvent(id string, write func()) error {
	c.w.startTimeout()
	if c.serverSentEvents() {
		if id != "" {
			c.write("id: " + id + "\n")
		}
		c.write("data: ")
		write()
		c.write("\n\n")
	} else {
		write()
		c.write("\n")
	}
	return http.NewResponseController(c.w).Flush()
}

func (w *watcher) send(changes []change, ts uint64, reset bool) error {
	if err := w.advanceConsumer(changes); err != nil {
		return err
	}
	id := ""
	if w.consumer != nil {
		id = w.consumer.String()
	} else if !w.client.Raw() { // a watch of raw keys cannot resume
		id = strconv.FormatUint(ts, 10)
	}
	return w.sendEvent(id, func() { w.writeEvent(changes, ts, reset) })
}

// writeEvent writes an event with the changes that concern the watcher's keys.
func (w *watcher) writeEvent(changes []change, ts uint64, reset bool) {
	format, separator := changeFormat, ""
	format.encoding = w.params.encoding
	w.write("{")
	if w.client.Raw() {
		w.write(`"reset":` + strconv.FormatBool(reset) + ",")
	}
	w.write(`"changes":[`)
	for i := range changes {
		if c := &changes[i]; w.keys.Contains(c.Key) {
			w.write(separator)
			if format == changeFormat && c.text != nil {
				_, _ = w.w.Write(c.text) // the flush reports it
			} else {
				format.writeChange(w.w, c, w.live.name.old)
			}
			separator = ","
		}
	}
	w.write(`],"timestamp":` + jsonTimestamp(ts))
	if w.consumer != nil {
		w.write(`,"cursor":"` + w.consumer.String() + `"`)
	}
	w.write("}")
}
