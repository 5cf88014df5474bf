package gateway

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoal-kv/shoal/internal/gateway/kvclient"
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

// checkKept returns an error for a timestamp that gc has passed. It may be 0.
func (c *call) checkKept(ts uint64) error {
	if oldest := c.state.Cluster.TxnSafePoint; ts != 0 && ts < oldest {
		return kvclient.Errorf(kvclient.TooOld, "gc has passed timestamp %d, and the oldest one is %d: scan again", ts, oldest)
	}
	return nil
}

// snapshot returns the snapshot for a read, and describes it in the answer's headers. continued is set if the
// level is that of a cursor.
func (c *call) snapshot(ctx context.Context, client *kvclient.Client, l kvclient.Level, continued bool,
) (kvclient.Snapshot, error) {
	if err := c.checkKept(l.At); err != nil {
		return kvclient.Snapshot{}, err
	}
	l.NotBefore = c.state.Cluster.TxnSafePoint
	s, err := client.Snapshot(ctx, l)
	if err != nil {
		return s, err
	}
	h, consistency := c.w.Header(), "linearizable"
	if s.Stale || l.At != 0 && !continued {
		consistency = "stale"
	}
	h.Set("Shoal-Consistency", consistency)
	h.Set("Shoal-Age-Ms", strconv.FormatInt(s.Age.Milliseconds(), 10))
	c.setTimestamp(s.TS)
	return s, nil
}

func (c *call) setTimestamp(ts uint64) {
	if h := c.w.Header(); ts == 0 {
		h.Del("Shoal-Timestamp") // an earlier attempt may have expected transactions
	} else {
		h.Set("Shoal-Timestamp", strconv.FormatUint(ts, 10))
	}
}

// value is the result of reading one key.
type value struct {
	kvclient.Row
	// ttl is the remaining TTL in seconds; 0 if the value never expires.
	ttl uint64
}

func (c *call) getKey() error {
	key, level, wait := c.key(), c.params.level(), c.params.duration("wait", 0, maxWait)
	known := c.entityTags("If-None-Match")
	if wait > 0 && level != (kvclient.Level{}) {
		c.params.invalid("wait contradicts stale and at")
	}
	if c.entityTags("If-Match") != nil {
		c.params.invalid("If-Match is for PUT and DELETE")
	}
	client, err := c.open(need{keys: [][]byte{key}})
	if err != nil {
		return err
	}
	matches := func(v *value) bool {
		return v.Value != nil && (slices.Contains(known, v.Version) || slices.Contains(known, "*"))
	}
	var v value
	if wait == 0 {
		v, err = c.readKey(client, level, key)
	} else {
		v, err = c.awaitKey(client, key, wait, func(v *value) bool {
			return known == nil && v.Value != nil || known != nil && !matches(v)
		})
	}
	switch {
	case err != nil:
		return err
	case v.Value == nil:
		return kvclient.Errorf(kvclient.NotFound, "there is no key %.100q", key)
	case !matches(&v):
		if err := c.holdRows(v.Row); err != nil {
			return err
		}
	}
	h := c.w.Header()
	if h.Set("ETag", `"`+v.Version+`"`); v.ttl > 0 {
		h["Shoal-TTL"] = []string{strconv.FormatUint(v.ttl, 10)}
	}
	if matches(&v) {
		c.begin(http.StatusNotModified, "")
		return nil
	}
	h.Set("Content-Length", strconv.Itoa(len(v.Value)))
	h.Set("Content-Disposition", "attachment") // a browser must never run a value as a page
	c.begin(http.StatusOK, "application/octet-stream")
	_, _ = c.w.Write(v.Value) // the client is gone
	return nil
}

func (c *call) readKey(client *kvclient.Client, level kvclient.Level, key []byte) (value, error) {
	ctx, cancel := c.limited()
	defer cancel()
	s, err := c.snapshot(ctx, client, level, false)
	if err != nil || !client.Raw() && kvclient.IsReceipt(key) {
		return value{}, err
	}
	row, err := client.GetOne(ctx, s, key)
	if err != nil || row.Value == nil || !c.expires() {
		return value{Row: row}, err
	}
	ttl, exists, err := client.TTL(ctx, key)
	if !exists { // it has expired or was deleted since the get
		return value{}, err
	}
	return value{row, ttl}, err
}

// expires reports whether the call's keys can have a TTL.
func (c *call) expires() bool { return c.space.raw && (c.space.keyspace != "" || c.state.TTL) }

// entityTags returns the versions in a header, or nil if it is missing. Quotes are optional, and W/ is
// ignored, because a proxy that compresses answers adds it.
func (c *call) entityTags(header string) (versions []string) {
	for _, line := range c.r.Header[header] {
		for tag := range strings.SplitSeq(line, ",") {
			version := strings.Trim(strings.TrimPrefix(strings.TrimSpace(tag), "W/"), `"`)
			if version == "" { // perhaps from a variable that is not set; the write must not become unconditional
				c.params.invalid("%s is empty", header)
			}
			versions = append(versions, version)
		}
	}
	return versions
}

// cursor is the position of a scan after a page. It proves nothing: each page is checked like a new scan.
type cursor struct {
	ts             uint64
	stale, reverse bool
	last           []byte
}

const cursorStale, cursorReverse = 1, 2

func (c cursor) String() string {
	var flags byte
	if c.stale {
		flags |= cursorStale
	}
	if c.reverse {
		flags |= cursorReverse
	}
	return base64.RawURLEncoding.EncodeToString(append(binary.BigEndian.AppendUint64([]byte{flags}, c.ts), c.last...))
}

func parseCursor(text string) (cursor, bool) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil || len(b) < 9 || b[0] > cursorStale|cursorReverse {
		return cursor{}, false
	}
	return cursor{binary.BigEndian.Uint64(b[1:]), b[0]&cursorStale != 0, b[0]&cursorReverse != 0, b[9:]}, true
}

// resume narrows a scan to the keys after its cursor, and returns the cursor's level. finished is set if no
// key can follow.
func (p *params) resume(q *kvclient.Scan, asked kvclient.Level) (l kvclient.Level, finished bool) {
	at, ok := parseCursor(p.values.Get("cursor"))
	switch {
	case !ok:
		p.invalid("cursor is not that of an earlier page: omit it for the first page")
	case at.reverse != q.Reverse || asked.At != 0 && asked.At != at.ts:
		p.invalid("the cursor is of a scan with another direction or timestamp: repeat its parameters")
	case q.Reverse:
		q.Range, finished = q.Intersect(kvclient.Range{End: at.last}), len(at.last) == 0
	default:
		q.Range = q.Intersect(kvclient.Range{Start: kvclient.After(at.last)})
	}
	return kvclient.Level{At: at.ts, Stale: at.stale}, finished
}

func (c *call) scan() error {
	p := &c.params
	asked, level, limit, finished := p.keyRange(), p.level(), usualRows, false
	q := kvclient.Scan{Range: asked, Reverse: p.flag("reverse"), KeysOnly: p.flag("keys_only"), Versions: p.flag("versions")}
	if p.has("limit") {
		if limit, _ = strconv.Atoi(p.values.Get("limit")); limit < 1 || limit > maxRows {
			p.invalid("limit is %.100q; it must be between 1 and %d", p.values.Get("limit"), maxRows)
		}
	}
	if p.has("cursor") {
		level, finished = p.resume(&q, level)
	}
	client, err := c.open(need{scans: &asked})
	if err != nil {
		return err
	}
	ctx, cancel := c.limited()
	defer cancel()
	s, err := c.snapshot(ctx, client, level, p.has("cursor") && !p.has("at"))
	var rows []kvclient.Row
	var more bool
	if err == nil && !finished {
		rows, more, err = client.Page(ctx, s, q, limit)
	}
	if err == nil {
		err = c.holdRows(rows...)
	}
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
	client, err := c.open(need{scans: &q.Range})
	if err != nil {
		return err
	}
	ctx, cancel := c.limited()
	defer cancel()
	s, err := c.snapshot(ctx, client, level, false)
	if err != nil {
		return err
	}
	n, err := client.Count(ctx, s, q)
	if err != nil {
		return err
	}
	c.begin(http.StatusOK, jsonType)
	c.write(`{"count":` + strconv.Itoa(n) + "}\n")
	return nil
}
