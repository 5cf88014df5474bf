package gateway

import (
	"bytes"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/internal/gateway/kvclient"
)

// heartbeat is the longest time between two events. Proxies close a connection that is silent.
const heartbeat = 9 * time.Second

// watcher is a call of /watch.
type watcher struct {
	*call
	client *kvclient.Client
	// keys is the range of the watched key or prefix.
	keys kvclient.Range
	// live is the shared feed, and past the one on which the watcher catches up, or nil.
	live, past *feed
	// at is the position up to which the watcher has its changes.
	at uint64
}

func (w *watcher) selects(key []byte) bool {
	return bytes.Compare(key, w.keys.Start) >= 0 && (len(w.keys.End) == 0 || bytes.Compare(key, w.keys.End) < 0)
}

func (c *call) watch() error {
	p := &c.params
	w := &watcher{call: c, keys: kvclient.PrefixRange(p.key("prefix"))}
	n := need{scans: &w.keys}
	if p.has("key") {
		key := c.key()
		w.keys, n = kvclient.Range{Start: key, End: kvclient.After(key)}, need{keys: [][]byte{key}}
	}
	if p.has("key") && p.has("prefix") {
		p.invalid("a watch has a key or a prefix, not both")
	}
	wait := p.duration("wait", 0, maxWait)
	w.at = p.timestamp("from", p.values.Get("from"), p.has("from"))
	if last := c.r.Header.Get("Last-Event-ID"); last != "" {
		w.at = p.timestamp("Last-Event-ID", last, true)
	}
	var err error
	if w.client, err = c.open(n); err != nil {
		return err
	}
	if w.client.Raw() && (w.at != 0 || wait > 0) {
		return kvclient.Errorf(kvclient.Unsupported,
			"raw keys have no history, so their watches have neither from nor wait: use a stream, or /keys/KEY?wait")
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

// join joins the shared feed, and determines the first position.
func (w *watcher) join() (err error) {
	ctx, cancel := w.limited()
	defer cancel()
	if w.at != 0 {
		if err := w.checkKept(w.at); err != nil {
			return err
		}
		if err := w.client.CheckPast(ctx, w.at); err != nil {
			return err
		}
	}
	w.live, err = w.gateway.feeds.join(ctx, w.caller, nameFeed(w.space, w.keys.Start))
	if err == nil && w.at == 0 && !w.client.Raw() {
		w.at, err = w.client.Timestamp(ctx)
	}
	return err
}

// immediately is a channel whose receivers never wait.
var immediately = func() chan struct{} {
	ch := make(chan struct{})
	close(ch)
	return ch
}()

// next advances a watcher of transactions, and returns the changes of its next event. It never waits: more is
// closed when the caller should call it again.
func (w *watcher) next() (changes []change, more <-chan struct{}, err error) {
	for feeds := w.gateway.feeds; ; {
		v := w.live.view()
		if w.past != nil {
			v = w.past.view()
		}
		switch {
		case w.at < v.floor:
			if w.past, err = feeds.catchUp(w.caller, w.live.name, w.at, v.floor); err != nil {
				return nil, nil, err
			}
		case w.at < v.head:
			if changes, w.at = v.after(w.at, w.selects); len(changes) > 0 {
				return changes, immediately, nil
			}
		// The error of a feed that began earlier may concern changes that this watcher does not need.
		case w.past != nil && (v.done || v.err != nil && w.past.from < w.at):
			feeds.leave(w.past)
			w.past = nil
		default:
			return nil, v.changed, v.err
		}
	}
}

// await waits until a channel is ready or a timer fires. It returns an error when the call must end.
func (c *call) await(ready <-chan struct{}, timer <-chan time.Time) (fired bool, err error) {
	for err == nil {
		select {
		case <-ready:
			return false, nil
		case <-timer:
			return true, nil
		case <-c.state.replaced:
			err = c.recheck()
		case <-c.gateway.draining.Done():
			err = errStopping
		case <-c.r.Context().Done():
			err = c.r.Context().Err()
		}
	}
	return false, err
}

func (w *watcher) stream() error {
	w.beginStream()
	timer := time.NewTimer(heartbeat)
	defer timer.Stop()
	if err := w.send(nil, w.at, false); err != nil {
		return err
	}
	for due := false; ; {
		changes, more, err := w.next()
		if err == nil && (due || len(changes) > 0) {
			err = w.send(changes, w.at, false)
			timer.Reset(heartbeat)
		}
		if err == nil {
			due, err = w.await(more, timer.C)
		}
		if err != nil {
			return err
		}
	}
}

// poll answers with the first event that has changes, or with an empty one when the time is over.
func (w *watcher) poll(wait time.Duration) error {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for over := false; ; {
		changes, more, err := w.next()
		if err != nil {
			return err
		}
		if over || len(changes) > 0 {
			w.begin(http.StatusOK, jsonType)
			w.writeEvent(changes, w.at, false)
			w.write("\n")
			return nil
		}
		if over, err = w.await(more, timer.C); err == errStopping {
			over = true
		} else if err != nil {
			return err
		}
	}
}

// streamRaw sends the present values of raw keys, then their changes. It begins again whenever the feed does,
// and when it has fallen behind the feed's log. The changes that happen during a scan are sent after it, and
// may be older than its values. So the events have no timestamp until the feed has passed the scan's end.
func (w *watcher) streamRaw() error {
	w.beginStream()
	timer := time.NewTimer(heartbeat)
	defer timer.Stop()
	var scanned, ts uint64
	for sent := (time.Time{}); ; {
		v, last := w.live.view(), ts
		var changes []change
		var err error
		switch {
		case v.err != nil:
			return v.err
		case v.resolved == 0:
			ts = 0
		case w.at < v.floor:
			w.at, ts, sent = v.head, 0, time.Now()
			scanned, err = w.sendScan()
		default:
			if changes, w.at = v.after(w.at, w.selects); w.at == v.head && v.resolved >= scanned {
				ts = v.resolved
			}
		}
		if err == nil && (len(changes) > 0 || (last == 0) != (ts == 0) || time.Since(sent) >= heartbeat) {
			err, sent = w.send(changes, ts, false), time.Now()
		}
		if timer.Reset(heartbeat - time.Since(sent)); ts == 0 { // the feed wakes no watcher for a resolved timestamp
			timer.Reset(heartbeat / 50)
		}
		if len(changes) > 0 {
			v.changed = immediately
		}
		if err == nil {
			_, err = w.await(v.changed, timer.C)
		}
		if err != nil {
			return err
		}
	}
}

// sendScan sends all present values, and returns a timestamp from after the scan.
func (w *watcher) sendScan() (ts uint64, err error) {
	q := kvclient.Scan{Range: w.keys, Versions: true}
	for first, more := true, true; more; first = false {
		var rows []kvclient.Row
		ctx, cancel := w.limited()
		if rows, more, err = w.client.Page(ctx, kvclient.Snapshot{}, q, maxRows); err == nil && !more {
			ts, err = w.client.Timestamp(ctx)
		}
		if cancel(); err == nil {
			err = w.holdRows(rows...)
		}
		if err == nil && w.gateway.draining.Err() != nil {
			err = errStopping
		}
		if err == nil {
			err = w.recheck() // a slow client can make the scan take long
		}
		if err != nil {
			return 0, err
		}
		changes := make([]change, len(rows))
		for i, r := range rows {
			changes[i].Row, q.Start = r, kvclient.After(r.Key)
		}
		if err := w.send(changes, 0, first); err != nil {
			return 0, err
		}
	}
	return ts, w.hold(0)
}

// awaitKey reads a key until it has changed, or the time is over.
func (c *call) awaitKey(client *kvclient.Client, key []byte, wait time.Duration, changed func(*value) bool,
) (value, error) {
	var f *feed
	leave, woken, end := func() {}, make(chan struct{}, 1), time.Now().Add(wait)
	defer func() { leave() }()
	for {
		// The feed comes first. A change between a read and the beginning of the feed would be missed.
		if f == nil || f.view().err != nil {
			ctx, cancel := c.limited()
			joined, err := c.gateway.feeds.join(ctx, c.caller, nameFeed(c.space, key))
			if cancel(); err != nil {
				return value{}, err
			}
			leave()
			unsubscribe := joined.subscribe(key, woken)
			f, leave = joined, func() { unsubscribe(); c.gateway.feeds.leave(joined) }
		}
		v, err := c.readKey(client, kvclient.Level{}, key)
		left := time.Until(end)
		if err != nil || changed(&v) || left <= 0 {
			return v, err
		}
		if v.ttl > 0 && v.ttl <= uint64(left/time.Second) { // an expiry is no change in the feed
			left = time.Duration(v.ttl) * time.Second
		}
		if err := f.view().err; err != nil && kvclient.CodeOf(err) != kvclient.TooOld {
			return value{}, err
		} else if err != nil {
			continue
		}
		if _, err := c.await(woken, time.After(left)); err == errStopping {
			end = time.Now()
		} else if err != nil {
			return value{}, err
		}
	}
}

// serverSentEvents reports whether the call is a stream for an EventSource. The others are NDJSON.
func (c *call) serverSentEvents() bool {
	return c.route != nil && c.route.name == "watch" && !c.params.has("wait") &&
		strings.Contains(c.r.Header.Get("Accept"), "text/event-stream")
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

// sendEvent sends the JSON that write writes, on one line. id may be 0.
func (c *call) sendEvent(id uint64, write func()) error {
	c.extendDeadline()
	if c.serverSentEvents() {
		if id != 0 {
			c.write("id: " + strconv.FormatUint(id, 10) + "\n")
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
	id := ts
	if w.space.raw { // a watch of raw keys cannot resume
		id = 0
	}
	return w.sendEvent(id, func() { w.writeEvent(changes, ts, reset) })
}

// writeEvent writes those of the changes that the watcher selects.
func (w *watcher) writeEvent(changes []change, ts uint64, reset bool) {
	format, separator := changeFormat, ""
	format.encoding = w.params.encoding
	if w.write("{"); w.space.raw {
		w.write(`"reset":` + strconv.FormatBool(reset) + ",")
	}
	w.write(`"changes":[`)
	for i := range changes {
		if c := &changes[i]; w.selects(c.Key) {
			if w.write(separator); format == changeFormat && c.text != nil {
				_, _ = w.w.Write(c.text) // the flush reports it
			} else {
				format.write(w.w, &c.Row)
			}
			separator = ","
		}
	}
	w.write(`],"timestamp":` + jsonTimestamp(ts) + "}")
}
