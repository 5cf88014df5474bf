package tester

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/rpc"
)

// httpDriver sends plain requests to a gateway, as docs/use/http.md describes them.
type httpDriver struct {
	base   string
	client *http.Client
	// life ends at close, and with it all requests.
	life context.Context
	end  context.CancelFunc
}

// httpModes are the ways to commit: with read.at, with the ID of a transaction, with checks, and with checks
// and an Idempotency-Key.
var httpModes = []string{"read", "begin", "checks", "receipt"}

func openHTTP(a Access) (*httpDriver, error) {
	security, err := rpc.NewSecurity(a.files(), zap.NewNop())
	if err != nil {
		return nil, err
	}
	transport := security.OwnTransport()
	transport.MaxIdleConnsPerHost = 64
	d := &httpDriver{base: a.HTTP + "/v1", client: &http.Client{Transport: transport}}
	if a.Keyspace != "" {
		d.base += "/keyspaces/" + a.Keyspace + "/txn"
	}
	d.life, d.end = context.WithCancel(context.Background())
	return d, nil
}

func (d *httpDriver) close() {
	d.end()
	d.client.CloseIdleConnections()
}

func (*httpDriver) promise(c *Call) Promise {
	return Promise{Exact: c.Mode == "begin", Checked: c.Mode == "checks" || c.Mode == "receipt"}
}

// httpError is an answer with an error, or the lack of an answer.
type httpError struct {
	Status     int
	Text       string `json:"error"`
	Code       string `json:"code"`
	RolledBack bool   `json:"rolled_back"`
}

func (e *httpError) Error() string { return fmt.Sprintf("%d %s: %s", e.Status, e.Code, e.Text) }

func codeOf(err error) string {
	if e, ok := errors.AsType[*httpError](err); ok {
		return e.Code
	}
	return ""
}

// httpKinds has the status and the kind of each code. The driver itself makes errors with status 0.
var httpKinds = map[string]struct {
	status int
	kind   Kind
}{
	"invalid": {400, invalid}, "not_found": {404, leaseEnded}, "conflict": {409, conflict},
	"not_integer": {409, notInteger}, "overflow": {409, notInteger}, "too_old": {410, tooOld},
	"changed": {412, conflict}, "check_failed": {412, conflict}, "too_large": {413, tooLarge},
	"busy": {429, throttled}, "unavailable": {503, unavailable}, "undetermined": {504, undetermined},
	"full": {507, full}, "locked": {0, locked}, "lock_lost": {0, lockLost},
}

func (*httpDriver) kindOf(err error) Kind {
	if e, ok := errors.AsType[*httpError](err); ok {
		if known, ok := httpKinds[e.Code]; ok && (e.Status == 0 || e.Status == known.status) {
			return known.kind
		}
	}
	return unnamed
}

type request struct {
	method, path string
	query        url.Values
	header       http.Header
	// body is sent as it is if it has bytes, and otherwise as JSON.
	body any
	// writes is set if the outcome is unknown without an answer.
	writes bool
}

type answer struct {
	header http.Header
	body   []byte
}

// number returns the timestamp or version in a header, or 0.
func (a answer) number(header string) uint64 {
	n, _ := strconv.ParseUint(strings.Trim(a.header.Get(header), `"`), 10, 64)
	return n
}

func encode[T ~string | ~[]byte](b T) string { return base64.StdEncoding.EncodeToString([]byte(b)) }

func keyQuery(key Key) url.Values { return url.Values{"key": {encode(key)}} }

func decimal(n uint64) string { return strconv.FormatUint(n, 10) }

// send sends a request, and decodes the answer's JSON unless into is nil. The gateway enforces the deadline
// of ctx. If ctx is cancelled, send closes the connection.
func (d *httpDriver) send(ctx context.Context, r request, into any) (a answer, err error) {
	err = d.stream(ctx, r, func(res *http.Response) (err error) {
		a.header = res.Header
		if a.body, err = io.ReadAll(res.Body); err != nil {
			return err
		}
		if res.StatusCode >= 300 {
			return errorIn(res.StatusCode, a.body)
		}
		if into != nil && json.Unmarshal(a.body, into) != nil {
			return broken("the answer %.200q is malformed", a.body)
		}
		return nil
	})
	return a, err
}

func errorIn(status int, body []byte) error {
	e := &httpError{Status: status}
	if json.Unmarshal(body, e) != nil || e.Code == "" {
		return broken("status %d has the body %.200q", status, body)
	}
	return e
}

func (d *httpDriver) stream(ctx context.Context, r request, read func(*http.Response) error) error {
	if err := cmp.Or(ctx.Err(), d.life.Err()); err != nil {
		return &httpError{Code: "unavailable", Text: err.Error()}
	}
	query := url.Values{"encoding": {"base64"}, "timeout": {"60s"}}
	maps.Copy(query, r.query)
	sending, cancel := context.WithCancel(d.life)
	defer cancel()
	if deadline, ok := ctx.Deadline(); ok {
		query.Set("timeout", fmt.Sprintf("%dms", max(0, time.Until(deadline).Milliseconds())+1))
	} else {
		defer context.AfterFunc(ctx, cancel)()
	}
	body, raw := r.body.([]byte)
	if !raw && r.body != nil {
		body, _ = json.Marshal(r.body)
	}
	req, err := http.NewRequestWithContext(sending, r.method, d.base+r.path+"?"+query.Encode(), bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	maps.Copy(req.Header, r.header)
	res, err := d.client.Do(req)
	if err == nil {
		defer res.Body.Close()
		err = read(res)
	}
	switch {
	case err == nil || codeOf(err) != "" || errors.As(err, new(brokenPromise)):
		return err
	case r.writes:
		return &httpError{Code: "undetermined", Text: err.Error()}
	}
	return &httpError{Code: "unavailable", Text: err.Error()}
}

// repeat sends a write that is safe to repeat until its answer is final, and returns its timestamp.
func (d *httpDriver) repeat(ctx context.Context, r request) (uint64, error) {
	hasID := r.header.Get("Idempotency-Key") == ""
	for inDoubt := false; ; {
		commit, err := d.write(ctx, r)
		e, _ := errors.AsType[*httpError](err)
		if e == nil || e.RolledBack {
			return commit, err
		}
		switch e.Code {
		case "undetermined", "unavailable", "busy", "conflict":
			inDoubt = inDoubt || hasID || e.Code == "undetermined"
			if wait.Sleep(ctx, 20*time.Millisecond) && d.life.Err() == nil {
				continue
			}
		case "check_failed", "not_integer", "overflow": // a receipt has these answers
			inDoubt = inDoubt && hasID
		}
		if inDoubt {
			return 0, &httpError{Code: "undetermined", Text: err.Error()}
		}
		return 0, err
	}
}

// repeatTwice is repeat for two copies at once, which must have one outcome.
func (d *httpDriver) repeatTwice(ctx context.Context, r request) (uint64, error) {
	var other uint64
	var otherErr error
	var sending sync.WaitGroup
	sending.Go(func() { other, otherErr = d.repeat(ctx, r) })
	commit, err := d.repeat(ctx, r)
	sending.Wait()
	if err != nil && (otherErr == nil || codeOf(otherErr) == "undetermined") {
		commit, err, other, otherErr = other, otherErr, commit, err
	}
	e, _ := errors.AsType[*httpError](otherErr)
	denied := e != nil && (e.RolledBack || e.Code == "check_failed")
	if err == nil && (denied || otherErr == nil && other != commit) {
		return 0, broken("one copy of a request is committed at %d, and the other has %d, %v", commit, other, otherErr)
	}
	return commit, err
}

// write sends a write once, and returns its timestamp if the answer has it.
func (d *httpDriver) write(ctx context.Context, r request) (uint64, error) {
	r.writes = true
	if r.method != http.MethodPost {
		a, err := d.send(ctx, r, nil)
		return a.number("ETag"), err
	}
	var result struct {
		Timestamp uint64 `json:"timestamp,string"`
	}
	_, err := d.send(ctx, r, &result)
	return result.Timestamp, err
}

// commit sends a write as the call's Mode and Twice demand.
func (d *httpDriver) commit(ctx context.Context, c *Call, r request, hasID bool) (uint64, error) {
	if c.Mode == "receipt" {
		r.header = http.Header{"Idempotency-Key": {rand.Text()}}
	}
	if c.Twice && (c.Mode == "receipt" || hasID) {
		return d.repeatTwice(ctx, r)
	}
	return d.write(ctx, r)
}

func (d *httpDriver) get(ctx context.Context, key Key) ([]byte, error) {
	a, err := d.send(ctx, request{method: http.MethodGet, path: "/keys", query: keyQuery(key)}, nil)
	if codeOf(err) == "not_found" {
		return nil, nil
	}
	return a.body, err
}

func (d *httpDriver) set(ctx context.Context, c *Call, w write) (uint64, error) {
	if w.Adds {
		body := object{"ops": []object{operationOf(w)}}
		return d.commit(ctx, c, request{method: http.MethodPost, path: "/atomic", body: body}, false)
	}
	r := request{method: http.MethodDelete, path: "/keys", query: keyQuery(w.Key)}
	if w.data != nil {
		r.method, r.body = http.MethodPut, w.data
	}
	if w.TTL != 0 {
		r.query.Set("ttl", w.TTL.Duration().String())
	}
	if w.Lease != "" {
		r.query.Set("lease", w.Lease)
	}
	return d.commit(ctx, c, r, false)
}

// boundsOf returns the range of a step as parameters, and as fields of a body.
func boundsOf(s *Step) (url.Values, object) {
	query, fields := url.Values{}, object{}
	for name, key := range map[string]Key{either(s.Prefix, "prefix", "start"): s.Start, "end": s.End} {
		if key != "" {
			query.Set(name, encode(key))
			fields[name] = encode(key)
		}
	}
	return query, fields
}

func (d *httpDriver) deleteRange(ctx context.Context, s *Step) error {
	_, body := boundsOf(s)
	deletion := request{method: http.MethodPost, path: "/delete_range", body: body, writes: true}
	if s.KeepsLater {
		var began struct{ Timestamp string }
		if _, err := d.send(ctx, request{method: http.MethodPost, path: "/begin"}, &began); err != nil {
			return err
		}
		deletion.query = url.Values{"until": {began.Timestamp}}
	}
	for {
		var step struct{ Cursor string }
		_, err := d.send(ctx, deletion, &step)
		if err != nil || step.Cursor == "" {
			return err
		}
		body["cursor"] = step.Cursor
	}
}

type httpRow struct {
	Key     []byte `json:"key"`
	Value   []byte `json:"value"`
	Version uint64 `json:"version,string"`
}

func (d *httpDriver) watch(ctx context.Context, c *Call, after uint64, yield func(Batch) bool) error {
	for more := true; more; {
		r := request{method: http.MethodGet, path: "/watch"}
		r.query, _ = boundsOf(&c.Steps[0])
		if after != 0 {
			r.query.Set("from", decimal(after))
		}
		if c.Mode == "poll" {
			r.query.Set("wait", "100ms")
		}
		err := d.stream(ctx, r, func(res *http.Response) error {
			for events := json.NewDecoder(res.Body); more; {
				var event struct {
					httpError
					Changes   []httpRow `json:"changes"`
					Timestamp uint64    `json:"timestamp,string"`
				}
				if err := events.Decode(&event); err != nil || event.Code != "" {
					return cmp.Or(err, error(&event.httpError))
				}
				b := Batch{Until: event.Timestamp}
				for _, row := range event.Changes {
					b.Changes = append(b.Changes, Change{Key(row.Key), valueOf(row.Value), row.Version})
				}
				after, more = b.Until, yield(b)
				if c.Mode == "poll" {
					break
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

type httpLease struct {
	d    *httpDriver
	ID   string `json:"id"`
	stop context.CancelFunc
}

func (d *httpDriver) newLease(ctx context.Context, ttl time.Duration) (lease, error) {
	l := &httpLease{d: d}
	grant := request{method: http.MethodPost, path: "/leases", body: map[string]string{"ttl": ttl.String()}}
	if _, err := d.send(ctx, grant, l); err != nil {
		return nil, err
	}
	life, stop := context.WithCancel(d.life)
	l.stop = stop
	go func() {
		for wait.Sleep(life, ttl/4) {
			_, _ = d.send(life, request{method: http.MethodPost, path: "/leases/" + l.ID + "/renew"}, nil)
		}
	}()
	return l, nil
}

func (l *httpLease) id() string { return l.ID }

func (l *httpLease) revoke(ctx context.Context) error {
	l.stop()
	_, err := l.d.write(ctx, request{method: http.MethodDelete, path: "/leases/" + l.ID})
	return err
}

type httpLock struct {
	d       *httpDriver
	key     Key
	version uint64
}

func (l *httpLease) lock(ctx context.Context, key Key, waits bool) (lock, error) {
	r := request{method: http.MethodPut, path: "/keys", query: keyQuery(key), body: []byte(l.ID)}
	r.header = http.Header{"If-None-Match": {"*"}}
	r.query.Set("lease", l.ID)
	r.query.Set("wait", either(waits, "1s", "0s"))
	for {
		version, err := l.d.write(ctx, r)
		if codeOf(err) != "check_failed" {
			return httpLock{l.d, key, version}, err
		}
		if !waits || ctx.Err() != nil {
			return nil, &httpError{Code: "locked", Text: err.Error()}
		}
	}
}

func (k httpLock) token() uint64 { return k.version }

func (k httpLock) unlock(ctx context.Context) error {
	header := http.Header{"If-Match": {`"` + decimal(k.version) + `"`}}
	_, err := k.d.write(ctx, request{method: http.MethodDelete, path: "/keys", query: keyQuery(k.key), header: header})
	if codeOf(err) == "check_failed" {
		return &httpError{Code: "lock_lost", Text: err.Error()}
	}
	return err
}
