// Package s3test (internal) runs an S3-compatible object store in the test's process, behind a front that
// injects faults. It listens on loopback only.
package s3test

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/stretchr/testify/require"
)

// The bucket, and the credentials that SetCredentials sets.
const (
	Bucket    = "backups"
	AccessKey = "MARKEDACCESSKEY"
	SecretKey = "marked-secret-key"
)

// Fault is what happens to a request.
type Fault int

// The faults.
const (
	None Fault = iota
	// Unavailable answers 503, and Denied 403. Both quote the request's headers, as some proxies do.
	Unavailable
	Denied
	// Skewed rejects the time in the request's signature.
	Skewed
	// Reset closes the connection before the request is performed, and LostAnswer afterwards.
	Reset
	LostAnswer
	// CutBody closes the connection in the middle of the answer.
	CutBody
	// Stall answers nothing until the client gives up.
	Stall
)

// Server is an object store with one bucket.
type Server struct {
	// Endpoint is http://127.0.0.1:PORT.
	Endpoint string
	t        testing.TB
	backend  *s3mem.Backend
	store    http.Handler
	inject   atomic.Pointer[func(*http.Request) Fault]
	ahead    atomic.Int64
}

// SetCredentials makes static credentials the only ones that the test and its children can find.
func SetCredentials(t testing.TB) {
	for _, name := range []string{
		"AWS_SESSION_TOKEN", "AWS_ACCESS_KEY", "AWS_SECRET_KEY", "AWS_PROFILE", "AWS_WEB_IDENTITY_TOKEN_FILE",
		"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN",
		"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "AWS_REGION", "AWS_DEFAULT_REGION", "AWS_CA_BUNDLE",
		"AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
	} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(t.TempDir(), "credentials"))
	t.Setenv("AWS_ACCESS_KEY_ID", AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", SecretKey)
}

// Start starts a server until the test ends, and calls SetCredentials.
func Start(t testing.TB) *Server {
	SetCredentials(t)
	s := &Server{t: t}
	s.backend = s3mem.New(s3mem.WithTimeSource(clock{s}))
	require.NoError(t, s.backend.CreateBucket(Bucket))
	s.store = gofakes3.New(s.backend, gofakes3.WithTimeSource(clock{s}), gofakes3.WithTimeSkewLimit(0)).Server()
	front := httptest.NewServer(http.HandlerFunc(s.serve))
	t.Cleanup(func() {
		front.CloseClientConnections()
		front.Close()
	})
	s.Endpoint = front.URL
	return s
}

type clock struct{ *Server }

func (c clock) Now() time.Time                  { return time.Now().Add(time.Duration(c.ahead.Load())).UTC() }
func (c clock) Since(t time.Time) time.Duration { return c.Now().Sub(t) }

// Advance moves the server's clock.
func (s *Server) Advance(d time.Duration) { s.ahead.Add(int64(d)) }

// KeepVersions turns the bucket's versioning on.
func (s *Server) KeepVersions() {
	on := gofakes3.VersioningConfiguration{Status: gofakes3.VersioningEnabled}
	require.NoError(s.t, s.backend.SetVersioningConfiguration(Bucket, on))
}

// URL returns the URL of a prefix.
func (s *Server) URL(prefix string) string {
	return fmt.Sprintf("s3://%s/%s?endpoint=%s&region=us-east-1", Bucket, prefix, s.Endpoint)
}

// Inject sets the function that chooses the fault of each request. It may change the request, or wait. nil
// ends the faults.
func (s *Server) Inject(choose func(*http.Request) Fault) { s.inject.Store(&choose) }

// Sometimes returns a function for Inject that gives one of the faults to one in n requests.
func Sometimes(seed uint64, n int, faults ...Fault) func(*http.Request) Fault {
	var mu sync.Mutex
	rng := rand.New(rand.NewPCG(seed, 0))
	return func(*http.Request) Fault {
		mu.Lock()
		defer mu.Unlock()
		if rng.IntN(n) > 0 {
			return None
		}
		return faults[rng.IntN(len(faults))]
	}
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body) // only then does the request's context end with the connection
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	fault := None
	if choose := s.inject.Load(); choose != nil && *choose != nil {
		fault = (*choose)(r)
	}
	switch fault {
	case None:
		s.store.ServeHTTP(w, r)
	case Unavailable:
		http.Error(w, fmt.Sprint(r.Header), http.StatusServiceUnavailable)
	case Denied:
		w.WriteHeader(http.StatusForbidden)
		_, _ = fmt.Fprintf(w, "<Error><Code>AccessDenied</Code><Message>%s</Message></Error>", r.Header.Get("Authorization"))
	case Skewed:
		http.Error(w, "<Error><Code>RequestTimeTooSkewed</Code></Error>", http.StatusForbidden)
	case Stall:
		<-r.Context().Done()
		panic(http.ErrAbortHandler)
	case Reset:
		panic(http.ErrAbortHandler)
	case LostAnswer, CutBody:
		answer := httptest.NewRecorder()
		s.store.ServeHTTP(answer, r)
		if half := answer.Body.Len() / 2; fault == CutBody && half > 0 {
			maps.Copy(w.Header(), answer.Header())
			w.WriteHeader(answer.Code)
			_, _ = w.Write(answer.Body.Bytes()[:half])
			_ = http.NewResponseController(w).Flush()
		}
		panic(http.ErrAbortHandler)
	}
}

// Names returns the names of the objects with a prefix, in order.
func (s *Server) Names(prefix string) (names []string) {
	list, err := s.backend.ListBucket(Bucket, &gofakes3.Prefix{HasPrefix: prefix != "", Prefix: prefix}, gofakes3.ListBucketPage{})
	require.NoError(s.t, err)
	for _, o := range list.Contents {
		names = append(names, o.Key)
	}
	return names
}

// Read returns the bytes of an object.
func (s *Server) Read(name string) []byte {
	o, err := s.backend.GetObject(Bucket, name, nil)
	require.NoError(s.t, err)
	data, err := io.ReadAll(o.Contents)
	require.NoError(s.t, err)
	return data
}

// Write replaces an object. nil deletes it.
func (s *Server) Write(name string, data []byte) {
	var err error
	if data == nil {
		_, err = s.backend.DeleteObject(Bucket, name)
	} else {
		meta := map[string]string{"Last-Modified": clock{s}.Now().Format(http.TimeFormat)}
		_, err = s.backend.PutObject(Bucket, name, meta, bytes.NewReader(data), int64(len(data)), nil)
	}
	require.NoError(s.t, err)
}
