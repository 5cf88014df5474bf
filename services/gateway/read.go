package gateway

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/keyrange"
	"github.com/shoal-kv/shoal/internal/userdata"
)

// The number of rows of a page.
const usualRows, maxRows = 100, 10_000

// maxWait limits a long poll.
const maxWait = 5 * time.Minute

// key returns the key of /keys/KEY or of /keys?key=KEY.
func (c *call) key() []byte {
	key := c.pathKey
	if key == nil {
		key = c.params.key("key")
	} else if c.params.has("key") {
		c.params.invalid("the key is in the path and in a parameter")
	}
	c.params.fail(kvclient.CheckKey(key))
	return key
}

// snapshot returns the context and the snapshot for a read, and describes it in the answer's headers.
func (c *call) snapshot(l kvclient.Level) (context.Context, kvclient.Snapshot, error) {
	l.SafePoint = c.state.oldest(c.keyspace)
	ctx := c.limited()
	s, err := c.client.Snapshot(ctx, l)
	if err != nil {
		return ctx, s, err
	}
	h, consistency := c.w.Header(), "linearizable"
	if c.beginsTransaction() {
		if c.client.Raw() {
			return ctx, s, errcode.Errorf(errcode.Unsupported, "raw keys have no transactions")
		}
		h.Set("Shoal-Transaction", transactionID(s.TS))
	}
	if s.Stale || c.params.has("at") { // a cursor continues with the level of its first page
		consistency = "stale"
	}
	h.Set("Shoal-Consistency", consistency)
	h.Set("Shoal-Age-Ms", strconv.FormatInt(s.Age.Milliseconds(), 10))
	c.setTimestamp(s.TS)
	return ctx, s, nil
}

func (c *call) setTimestamp(ts uint64) {
	if h := c.w.Header(); ts == 0 {
		h.Del("Shoal-Timestamp") // an earlier attempt may have expected transactions
	} else {
		h.Set("Shoal-Timestamp", strconv.FormatUint(ts, 10))
	}
}

func (c *call) getKey() error {
	key, level, wait := c.key(), c.params.level(), c.params.duration("wait", 0, maxWait)
	known := c.entityTags("If-None-Match")
	c.params.flag("ttl") // open reports a wrong value
	if wait > 0 && level != (kvclient.Level{}) {
		c.params.invalid("wait contradicts stale and at")
	}
	if c.entityTags("If-Match") != nil {
		c.params.invalid("If-Match is for PUT and DELETE")
	}
	err := c.open(need{keys: [][]byte{key}})
	if err != nil {
		return err
	}
	var v kvclient.Row
	if wait == 0 {
		v, err = c.readKey(level, key)
	} else {
		v, err = c.awaitKey(key, wait, known)
	}
	switch {
	case err != nil:
		return err
	case v.Value == nil:
		return errcode.Errorf(errcode.NotFound, "there is no %.100q", userdata.Key(key))
	case !known.match(&v):
		if err := c.hold(v.Memory()); err != nil {
			return err
		}
	}
	h := c.w.Header()
	h.Set("ETag", `"`+v.Version+`"`)
	if v.TTL > 0 {
		h["Shoal-TTL"] = []string{strconv.FormatUint(v.TTL, 10)}
	}
	if known.match(&v) {
		c.begin(http.StatusNotModified, "")
		return nil
	}
	h.Set("Content-Length", strconv.Itoa(len(v.Value)))
	h.Set("Content-Disposition", "attachment") // a browser must never run a value as a page
	c.begin(http.StatusOK, "application/octet-stream")
	_, _ = c.w.Write(v.Value) // the client is gone
	return nil
}

func (c *call) readKey(level kvclient.Level, key []byte) (kvclient.Row, error) {
	ctx, s, err := c.snapshot(level)
	if err != nil {
		return kvclient.Row{}, err
	}
	return c.client.Get(ctx, s, key, c.expires() || !c.client.Raw() && c.params.flag("ttl"))
}

// expires reports whether the call's keys are raw keys that can have a TTL.
func (c *call) expires() bool {
	return c.client.Raw() && (c.client.space.keyspace != "" || c.state.TTL)
}

// tags are the versions in a header If-Match or If-None-Match.
type tags []string

func (t tags) match(r *kvclient.Row) bool {
	return r.Value != nil && (slices.Contains(t, r.Version) || slices.Contains(t, "*"))
}

// changed reports whether a row differs from the versions that a client knows. A client that knows no version
// waits for the key to exist.
func (t tags) changed(r *kvclient.Row) bool { return !t.match(r) && (t != nil || r.Value != nil) }

// versionOf returns the version in an ETag. Quotes are optional, and W/ is ignored, because a proxy that
// compresses answers adds it.
func versionOf(tag string) string {
	return strings.Trim(strings.TrimPrefix(strings.TrimSpace(tag), "W/"), `"`)
}

// entityTags returns the versions in a header, or nil if it is missing.
func (c *call) entityTags(header string) (versions tags) {
	for _, line := range c.r.Header[header] {
		for tag := range strings.SplitSeq(line, ",") {
			version := versionOf(tag)
			if version == "" { // perhaps from a variable that is not set; the write must not become unconditional
				c.params.invalid("%s is empty", header)
			}
			versions = append(versions, version)
		}
	}
	return versions
}

// cursor is the position of a scan after a page. It grants no access: each page is authorized like a new
// scan.
type cursor struct {
	TS      uint64 `json:"t"`
	Stale   bool   `json:"s,omitempty"`
	Reverse bool   `json:"r,omitempty"`
	Last    []byte `json:"k"`
}

func (c cursor) String() string {
	text, _ := json.Marshal(c) // numbers and bytes always encode
	return base64.RawURLEncoding.EncodeToString(text)
}

// resume narrows a scan to the keys after its cursor, and returns the cursor's level.
func (p *params) resume(q *kvclient.Scan, asked kvclient.Level) kvclient.Level {
	var at cursor
	switch text, err := base64.RawURLEncoding.DecodeString(p.values.Get("cursor")); {
	case err != nil || decode(text, &at) != nil || at.Reverse && len(at.Last) == 0:
		p.invalid("cursor is not that of an earlier page: omit it for the first page")
	case at.Reverse != q.Reverse || asked.At != 0 && asked.At != at.TS:
		p.invalid("the cursor is of a scan with another direction or timestamp: repeat its parameters")
	case q.Reverse:
		q.Range = q.Intersect(keyrange.Range{End: at.Last})
	default:
		q.Range = q.Intersect(keyrange.Range{Start: keyrange.After(at.Last)})
	}
	return kvclient.Level{At: at.TS, Stale: at.Stale}
}

func (c *call) scan() error {
	p := &c.params
	if c.r.Method == http.MethodPost {
		c.readRange()
	}
	asked, level, limit := p.keyRange(), p.level(), p.limit()
	q := kvclient.Scan{
		Range: asked, Reverse: p.flag("reverse"), KeysOnly: p.flag("keys_only"), Versions: p.flag("versions"), Admit: c.hold,
	}
	if p.has("cursor") {
		level = p.resume(&q, level)
	}
	if err := c.open(need{scans: []keyrange.Range{asked}}); err != nil {
		return err
	}
	ctx, s, err := c.snapshot(level)
	if err != nil {
		return err
	}
	rows, more, err := c.client.Page(ctx, s, q, limit)
	if err != nil {
		return err
	}
	next, format := "", rowFormat{p.encoding, !q.KeysOnly, q.Versions}
	if more {
		next = cursor{s.TS, s.Stale, q.Reverse, rows[len(rows)-1].Key}.String()
	}
	c.begin(http.StatusOK, jsonType)
	c.write(`{"rows":`)
	writeList(c.w, len(rows), func(i int) { format.write(c.w, &rows[i]) })
	c.write(`,"cursor":` + quotedOrNull(next) + `,"timestamp":` + jsonTimestamp(s.TS) + "}\n")
	return nil
}

func (c *call) count() error {
	q, level := kvclient.Scan{Range: c.params.keyRange()}, c.params.level()
	if err := c.open(need{scans: []keyrange.Range{q.Range}}); err != nil {
		return err
	}
	ctx, s, err := c.snapshot(level)
	if err != nil {
		return err
	}
	n, err := c.client.Count(ctx, s, q)
	if err != nil {
		return err
	}
	c.begin(http.StatusOK, jsonType)
	c.write(`{"count":` + strconv.Itoa(n) + "}\n")
	return nil
}

// The scheduler keeps a barrier for each held snapshot, so a gateway limits the rate of /hold.
const holdsPerSecond, holdsAtOnce = 3, 100

// holdSnapshot serves /hold. All callers that hold one snapshot share its barrier, so no caller may remove
// the barrier.
func (c *call) holdSnapshot() error {
	level := c.params.level()
	if level.At == 0 {
		c.params.invalid("hold needs the parameter at, the timestamp of an earlier answer")
	}
	if err := c.open(need{admin: true}); err != nil {
		return err
	}
	if !c.gateway.holds.Allow() {
		return busy("%d holds a second", holdsPerSecond)
	}
	ctx, s, err := c.snapshot(level)
	if err != nil {
		return err
	}
	if err := c.client.Hold(ctx, fmt.Sprint("http-view-", s.TS), s.TS); err != nil {
		return err
	}
	c.begin(http.StatusNoContent, "")
	return nil
}
