//go:build e2e

package storage

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/test/testkit/s3test"
)

func open(t *testing.T, name string, o Options) *Place {
	p, err := Open(name, o)
	require.NoError(t, err)
	return p
}

func newKeys(t *testing.T) *Keys {
	file := filepath.Join(t.TempDir(), "key")
	require.NoError(t, NewKey(file))
	keys, err := ReadKeys(file)
	require.NoError(t, err)
	return keys
}

func names(t *testing.T, list func(context.Context) ([]Object, error)) (all []string) {
	found, err := list(t.Context())
	require.NoError(t, err)
	for _, o := range found {
		all = append(all, o.Name)
	}
	return all
}

func random(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

func readAll(t *testing.T, p *Place, name string, stored int64) []byte {
	f, err := p.Open(t.Context(), name, stored)
	require.NoError(t, err)
	data := make([]byte, f.Size())
	_, err = io.ReadFull(io.NewSectionReader(f, 0, f.Size()), data)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	return data
}

// A directory and a bucket behave alike, with and without a key.
func TestOperations(t *testing.T) {
	server, ctx := s3test.Start(t), t.Context()
	server.Write("a/b2/other", []byte("beside the prefix"))
	for _, p := range []*Place{
		open(t, filepath.Join(t.TempDir(), "new"), Options{}), open(t, t.TempDir(), Options{Keys: newKeys(t)}),
		open(t, server.URL("a/b"), Options{}), open(t, server.URL("c"), Options{Keys: newKeys(t)}),
	} {
		require.Empty(t, names(t, p.List))
		_, err := p.Get(ctx, "x")
		require.ErrorIs(t, err, fs.ErrNotExist)
		require.NoError(t, p.Create(ctx, "x", []byte("first")))
		require.ErrorIs(t, p.Create(ctx, "x", []byte("second")), fs.ErrExist)
		data, err := p.Get(ctx, "x")
		require.NoError(t, err)
		require.Equal(t, "first", string(data))

		broken := errors.New("broken")
		_, err = p.Write(ctx, "half", func(w io.Writer) error { return errors.Join(writerOf(data)(w), broken) })
		require.ErrorIs(t, err, broken)
		content := random(200_000)
		stored, err := p.Sub("d").Write(ctx, "e/y", writerOf(content))
		require.NoError(t, err)
		require.Equal(t, content, readAll(t, p, "d/e/y", stored))
		require.Equal(t, []string{"d/", "x"}, names(t, p.List))
		all, err := p.Walk(ctx)
		require.NoError(t, err)
		require.Equal(t, Object{"d/e/y", p.Encrypts(), stored, all[0].Modified}, all[0])
		for _, o := range append(all, all...) {
			require.NoError(t, p.Delete(ctx, o))
		}
		require.NoError(t, p.Sub("d").Prune())
		require.Empty(t, names(t, p.List))
	}
}

// The first attempt of each request fails, in turn before and after the server has performed it.
func TestLargeObjectWithFaults(t *testing.T) {
	server := s3test.Start(t)
	p := open(t, server.URL("p"), Options{})
	var requests, resumed atomic.Int64
	server.Inject(func(r *http.Request) s3test.Fault {
		var from int
		if _, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &from); err == nil && from%windowSize != 0 {
			resumed.Add(1)
			return s3test.None
		} else if err == nil {
			return s3test.CutBody
		}
		return []s3test.Fault{s3test.Unavailable, s3test.LostAnswer, s3test.None}[requests.Add(1)%3]
	})
	content := random(partSize + 100)
	stored, err := p.Write(t.Context(), "large", writerOf(content))
	require.NoError(t, err)
	require.True(t, bytes.Equal(content, readAll(t, p, "large", stored)))
	require.EqualValues(t, 5, resumed.Load(), "each window continues at its offset")
}

func TestFailedUploadIsAborted(t *testing.T) {
	server := s3test.Start(t)
	var aborted atomic.Bool
	server.Inject(func(r *http.Request) s3test.Fault {
		if r.Method == http.MethodPut {
			return s3test.Denied
		}
		aborted.Store(r.Method == http.MethodDelete && r.URL.Query().Has("uploadId"))
		return s3test.None
	})
	_, err := open(t, server.URL("p"), Options{}).Write(t.Context(), "large", writerOf(make([]byte, partSize+1)))
	require.ErrorContains(t, err, "403 AccessDenied")
	require.True(t, aborted.Load())
	require.Empty(t, server.Names(""))
}

// A failed request is not a missing object, and its error has no credential although the server quotes them.
func TestFailures(t *testing.T) {
	server := s3test.Start(t)
	t.Setenv("AWS_SESSION_TOKEN", "marked-token")
	p := open(t, server.URL("p"), Options{Patience: time.Nanosecond, Stall: 200 * time.Millisecond})
	for fault, want := range map[s3test.Fault]string{
		s3test.Unavailable: "all attempts have failed for 1ns, the last one because the server answers 503",
		s3test.Denied:      "cannot read s3://backups/p/x: the server answers 403 AccessDenied: the credentials need",
		s3test.Skewed:      "the clocks of this machine and of the server differ too much",
		s3test.Stall:       "timeout", s3test.Reset: "all attempts",
	} {
		server.Inject(func(*http.Request) s3test.Fault { return fault })
		_, err := p.Get(t.Context(), "x")
		require.ErrorContains(t, err, want)
		require.True(t, Interrupted(err))
		require.NotErrorIs(t, err, fs.ErrNotExist)
		require.NotContains(t, strings.ToLower(fmt.Sprintf("%+v %#v", err, err)), "marked")
	}
	server.Inject(nil)
	p = open(t, strings.Replace(server.URL("p"), s3test.Bucket, "missing", 1), Options{})
	_, err := p.List(t.Context())
	require.ErrorContains(t, err, "create the bucket first")

	server.Inject(func(r *http.Request) s3test.Fault {
		if r.Method == http.MethodHead {
			server.Write("p/x", []byte("cut"))
		}
		return s3test.None
	})
	require.ErrorContains(t, open(t, server.URL("p"), Options{}).Put(t.Context(), "x", []byte("whole")),
		"has accepted 5 bytes, and has stored 3")
}

// endsAfter is a context that ends without a signal, so that only the check between two pages notices it.
type endsAfter struct {
	context.Context
	ended atomic.Bool
}

func (c *endsAfter) Err() error {
	if c.ended.Load() {
		return context.Canceled
	}
	return nil
}

func TestNoShortListingIsBelieved(t *testing.T) {
	server := s3test.Start(t)
	var want []string
	for i := range 2500 {
		want = append(want, fmt.Sprintf("%04d", i))
		server.Write("p/"+want[i], []byte{1})
	}
	p := open(t, server.URL("p"), Options{})
	var pages atomic.Int64
	inPages := func(then func(page int64) s3test.Fault) {
		pages.Store(0)
		server.Inject(func(r *http.Request) s3test.Fault {
			r.URL.RawQuery += "&max-keys=7"
			return then(pages.Add(1))
		})
	}
	inPages(func(page int64) s3test.Fault {
		return map[int64]s3test.Fault{50: s3test.Unavailable, 100: s3test.CutBody, 200: s3test.Reset}[page]
	})
	require.Equal(t, want, names(t, p.Walk))
	require.Less(t, pages.Load(), int64(2500/7+10), "a listing continues behind its last page")

	ctx := &endsAfter{Context: context.Background()}
	inPages(func(page int64) s3test.Fault {
		ctx.ended.Store(page >= 3)
		return s3test.None
	})
	found, err := p.List(ctx)
	require.ErrorIs(t, err, context.Canceled)
	require.Empty(t, found)
}

func TestKeys(t *testing.T) {
	dir, ctx := t.TempDir(), t.Context()
	old, next := newKeys(t), newKeys(t)
	require.ErrorContains(t, NewKey(old.file), "exists")
	require.NoError(t, open(t, dir, Options{Keys: old}).Put(ctx, "old", []byte("marked row")))
	stored, err := os.ReadFile(filepath.Join(dir, "old.age"))
	require.NoError(t, err)
	require.NotContains(t, string(stored), "marked")

	var both []byte
	for _, k := range []*Keys{next, old} {
		text, err := os.ReadFile(k.file)
		require.NoError(t, err)
		both = append(both, text...)
	}
	file := filepath.Join(t.TempDir(), "both")
	require.NoError(t, os.WriteFile(file, both, 0o600))
	rotated, err := ReadKeys(file)
	require.NoError(t, err)
	p := open(t, dir, Options{Keys: rotated})
	require.NoError(t, p.Put(ctx, "new", []byte("x")))
	data, err := p.Get(ctx, "old")
	require.NoError(t, err)
	require.Equal(t, "marked row", string(data))
	_, err = open(t, dir, Options{Keys: next}).Get(ctx, "new")
	require.NoError(t, err)
	_, err = open(t, dir, Options{Keys: old}).Get(ctx, "new")
	require.ErrorAs(t, err, new(*KeyError))

	require.ErrorContains(t, p.CheckKey(Object{Name: "x"}), "is not encrypted")
	require.ErrorContains(t, p.CheckKey(Object{Name: "x"}), "leave the flag out")
	require.ErrorContains(t, open(t, dir, Options{}).CheckKey(Object{Name: "x", Encrypted: true}), "--crypter.key-file")
	require.NoError(t, os.WriteFile(file, []byte("AGE-SECRET-KEY-1MARKED\n"), 0o600))
	_, err = ReadKeys(file)
	require.ErrorContains(t, err, "is no key file")
	require.NotContains(t, err.Error(), "MARKED")
}

// ca-path makes a private authority trusted, and an upload names the storage class and the server's
// encryption.
func TestParametersOfRequests(t *testing.T) {
	server := s3test.Start(t)
	plain, err := url.Parse(server.Endpoint)
	require.NoError(t, err)
	front := httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(plain))
	defer front.Close()
	name := strings.Replace(server.URL("p"), server.Endpoint, front.URL, 1)
	require.ErrorContains(t, open(t, name, Options{}).Put(t.Context(), "x", []byte("row")), "unknown authority")

	ca := filepath.Join(t.TempDir(), "ca.pem")
	require.NoError(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw}), 0o600))
	var sent atomic.Pointer[http.Header]
	server.Inject(func(r *http.Request) s3test.Fault {
		if r.Method == http.MethodPut {
			header := r.Header.Clone()
			sent.Store(&header)
		}
		return s3test.None
	})
	name += "&ca-path=" + ca + "&storage-class=STANDARD_IA&sse=aws:kms&sse-kms-key-id=key"
	require.NoError(t, open(t, name, Options{}).Put(t.Context(), "x", []byte("row")))
	for header, want := range map[string]string{
		"X-Amz-Storage-Class": "STANDARD_IA", "X-Amz-Server-Side-Encryption": "aws:kms",
		"X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id": "key", "Content-Md5": digest([]byte("row")),
	} {
		require.Equal(t, want, sent.Load().Get(header))
	}
}

// The footer's window is fetched with the first one, no window twice, and only a few are kept.
func TestReadAhead(t *testing.T) {
	const windows = 12
	var fetched [windows]atomic.Int64
	a := readAhead(t.Context(), windows*windowSize, func(_ context.Context, p []byte, at int64) error {
		p[0] = byte(at / windowSize)
		fetched[p[0]].Add(1)
		return nil
	})
	for _, i := range []int64{0, 11, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11} {
		var got [1]byte
		_, err := a.ReadAt(got[:], i*windowSize)
		require.NoError(t, err)
		require.EqualValues(t, i, got[0])
		require.Contains(t, a.windows, int64(windows-1))
		require.LessOrEqual(t, len(a.windows), windowsAhead+3)
	}
	require.NoError(t, a.Close())
	for i := range fetched {
		require.EqualValues(t, 1, fetched[i].Load(), i)
	}
}
