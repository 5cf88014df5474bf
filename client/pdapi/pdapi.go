// Package pdapi (internal) is a client of the scheduler's HTTP API for the commands that show and change a
// cluster, with a file for each group of requests. Its answers are the types of scheduler/api.
package pdapi

import (
	"bytes"
	"context"
	"encoding/json"
	stderrors "errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
	pdgrpc "github.com/shoal-kv/shoal/scheduler/client"
)

const (
	answerBy    = 5 * time.Second
	answerLimit = 256 << 20 // bytes; enough for some million regions
)

// Client sends requests to any of a list of schedulers.
type Client struct {
	addresses *pdgrpc.Addresses
	// scheme begins the URLs of all schedulers.
	scheme   string
	http     http.Client
	security rpc.Security
	// ahead is how far the scheduler's clock was ahead of this machine's at its latest answer.
	ahead *atomic.Int64
	// probed is set once skipSilent has begun.
	probed *atomic.Bool
}

// clocksAgree is the difference that is ignored: answers take some time, and have their time in whole
// seconds.
const clocksAgree = 3 * time.Second

// Now returns the time of the scheduler's clock, as its latest answer shows it. Times in answers are from
// that clock, and this machine's may differ.
func (c *Client) Now() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

func (c *Client) hearClock(header http.Header) {
	at, err := http.ParseTime(header.Get("Date"))
	if err != nil {
		return
	}
	ahead := time.Until(at)
	if ahead.Abs() < clocksAgree {
		ahead = 0
	}
	c.ahead.Store(int64(ahead))
}

// New returns a client of the schedulers at endpoints: host:port, with or without http://, separated by
// commas.
func New(endpoints string) (*Client, error) { return NewSecure(endpoints, rpc.Files{}) }

// NewSecure is New for a cluster with TLS, if there are files.
func NewSecure(endpoints string, files rpc.Files) (*Client, error) {
	security, err := load(files)
	if err != nil {
		return nil, err
	}
	c := &Client{http: *security.HTTPClient(), security: security, ahead: new(atomic.Int64), probed: new(atomic.Bool)}
	c.http.Timeout = answerBy
	var hosts []string
	for e := range strings.SplitSeq(endpoints, ",") {
		switch {
		case !strings.Contains(e, "://"):
			e = security.URL(e)
		case security.Enabled() && !strings.HasPrefix(e, "https://"):
			return nil, errors.Errorf("%q is not encrypted, and there are certificates (--cert): leave http:// out, or the certificates", e)
		}
		u, err := url.Parse(e)
		if err != nil || u.Port() == "" {
			return nil, errors.Errorf("%q is not a scheduler's address; it must be host:port", e)
		}
		c.scheme, hosts = u.Scheme+"://", append(hosts, u.Host)
	}
	c.addresses = pdgrpc.NewAddresses(hosts)
	return c, nil
}

// Addresses returns what the client knows of the schedulers. It learns the members from their answers.
func (c *Client) Addresses() *pdgrpc.Addresses { return c.addresses }

// Close closes the idle connections.
func (c *Client) Close() {
	if c.security.Enabled() { // those in plain text belong to the whole process
		c.http.CloseIdleConnections()
	}
}

// Security returns the client's certificates, which the other servers of the cluster accept too.
func (c *Client) Security() rpc.Security { return c.security }

// HTTPClient returns a client for any HTTP port of the cluster, without a timeout. It shares c's
// transport. With TLS, c.Close therefore closes the idle connections of the returned client too.
func (c *Client) HTTPClient() *http.Client { return &http.Client{Transport: c.http.Transport} }

// Error is an answer with a status other than 200.
type Error struct {
	Code    int
	Message string
}

// NoStore reports whether the scheduler refuses the request because no store has joined the cluster yet.
func (e *Error) NoStore() bool { return strings.Contains(e.Message, "not bootstrapped") }

// Error contains the scheduler's own text, except where that imitates PD's advice to start TiKV.
func (e *Error) Error() string {
	if e.NoStore() {
		return "the cluster has no store yet; start one with `shoal store`"
	}
	if e.Message == "404 page not found" { // Go's answer to a route that a server lacks
		return "the address answers 404: it may be a store's status port, a scheduler's port for peers, or a scheduler " +
			"of an earlier release; clients reach schedulers at port 2379 if nothing else is set"
	}
	return fmt.Sprintf("the scheduler answers %d: %s", e.Code, e.Message)
}

func (c *Client) get(ctx context.Context, path string, into any) error {
	return c.do(ctx, http.MethodGet, path, nil, into)
}

// tell sends a body, if it is not nil, and returns the scheduler's message, if any.
func (c *Client) tell(ctx context.Context, method, path string, body any) (string, error) {
	var said any
	err := c.do(ctx, method, path, body, &said)
	sentence, _ := said.(string) // other answers, mostly null, are no message
	return sentence, err
}

// UnreachableError means that none of the schedulers could be reached.
type UnreachableError struct {
	Endpoints []string
	Err       error // the most useful one

	refusals int
}

// AllRefuse reports whether each scheduler has rejected the client's certificate.
func (e *UnreachableError) AllRefuse() bool { return e.refusals == len(e.Endpoints) }

func (e *UnreachableError) Error() string {
	var refused *rpc.HandshakeError
	if stderrors.As(e.Err, &refused) { // net/http may add to the error that it met it before it sent the request
		return fmt.Sprintf("no secure connection to the scheduler at %s: %v", strings.Join(e.Endpoints, ", "), refused)
	}
	if speaksFirst(e.Err) {
		return fmt.Sprintf("no scheduler answers at %s, but something else, maybe a store; schedulers have port 2379 if nothing else is set"+FlagHint,
			strings.Join(e.Endpoints, ", "))
	}
	return fmt.Sprintf("the scheduler cannot be reached at %s: %v; is it running (`shoal playground` starts a cluster), and is that its address"+FlagHint+"?",
		strings.Join(e.Endpoints, ", "), e.Err)
}

// speaksFirst reports whether a server sent something other than an HTTP answer, as a gRPC server does when a
// client connects. Package net/http has no types for these errors. Which of them it returns depends on
// whether it had already sent the request; the second one has a cause only if the connection is broken.
func speaksFirst(err error) bool {
	text := err.Error()
	return strings.Contains(text, "malformed HTTP") || strings.Contains(text, "readLoopPeekFailLocked: %!w(<nil>)")
}

// Unwrap returns the most useful error.
func (e *UnreachableError) Unwrap() error { return e.Err }

// do sends a request to a path of PD's API.
func (c *Client) do(ctx context.Context, method, path string, body, into any) error {
	return c.doAt(ctx, method, api.Prefix+path, body, into)
}

func (c *Client) ask(ctx context.Context, method, address string, text []byte, into any) error {
	req, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(text))
	if err != nil {
		return errors.WithStack(err)
	}
	if text != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	pinned := c.addresses.Pinned()
	if pinned != 0 {
		req.Header.Set(api.ClusterHeader, strconv.FormatUint(pinned, 10))
	}
	res, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()                                    // only reads
	cluster, _ := strconv.ParseUint(res.Header.Get(api.ClusterHeader), 10, 64) // 0 without the header
	if res.StatusCode == http.StatusMisdirectedRequest {
		return &OtherClusterError{Own: pinned, Other: cluster}
	}
	if members := res.Header.Values(api.SchedulersHeader); len(members) > 0 {
		c.addresses.Learn(cluster, members, true)
	}
	c.hearClock(res.Header)
	body, err := io.ReadAll(io.LimitReader(res.Body, answerLimit))
	if err != nil {
		return errors.Annotate(err, "the scheduler's answer broke off")
	}
	if res.StatusCode != http.StatusOK && isGatewayError(body) {
		return errors.Errorf("%s is an HTTP gateway, not a scheduler; schedulers have port 2379 if nothing else is set%s",
			req.URL.Host, FlagHint)
	}
	if res.StatusCode != http.StatusOK {
		var message string
		if json.Unmarshal(body, &message) != nil {
			message = strings.TrimSpace(string(body))
		}
		return &Error{Code: res.StatusCode, Message: message}
	}
	if into == nil || len(bytes.TrimSpace(body)) == 0 && method != http.MethodGet {
		return nil // the answer has no message
	}
	return errors.Annotatef(json.Unmarshal(body, into), "%s answers what is not a scheduler's JSON", address)
}

// isGatewayError reports whether a body has the form of the errors of Shoal's HTTP gateway.
func isGatewayError(body []byte) bool {
	var answer struct{ Error, Code string }
	return json.Unmarshal(body, &answer) == nil && answer.Error != "" && answer.Code != ""
}

// FlagHint is the part of an error about a wrong address that only the users of commands can act on.
const FlagHint = " (--pd host:port)"
