package storage

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	stderrors "errors"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// bucket is a bucket of an S3-compatible object store. It is never created.
type bucket struct {
	Options
	client   *minio.Core
	name     string
	provider *provider
	creds    *credentials.Credentials
	how      minio.PutObjectOptions
	// uploads has an element for each part that is being uploaded, and parts has unused buffers.
	uploads chan struct{}
	parts   sync.Pool
	// warned is the time of the latest warning, in unix nanoseconds.
	warned atomic.Int64
}

func openBucket(u *location, o Options) (*bucket, error) {
	o.Patience, o.Stall = cmp.Or(o.Patience, 5*time.Minute), cmp.Or(o.Stall, time.Minute)
	transport, err := newTransport(u, o)
	if err != nil {
		return nil, err
	}
	b := &bucket{Options: o, name: u.bucket, uploads: make(chan struct{}, uploadsAtOnce)}
	region := cmp.Or(u.region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	if b.provider, err = findCredentials(u, region, transport); err != nil {
		return nil, err
	}
	b.creds = credentials.New(b.provider)
	host, options := "s3.amazonaws.com", &minio.Options{
		Creds: b.creds, Secure: true, Transport: transport, Region: region,
		MaxRetries: 1, // the library's retries end after seconds, and do not continue a broken read
	}
	if u.endpoint != nil {
		host, options.Secure, options.BucketLookup = u.endpoint.Host, u.endpoint.Scheme == "https", minio.BucketLookupPath
	}
	if u.pathStyle != nil {
		if options.BucketLookup = minio.BucketLookupDNS; *u.pathStyle {
			options.BucketLookup = minio.BucketLookupPath
		}
	}
	if b.client, err = minio.NewCore(host, options); err != nil {
		return nil, errors.Annotate(err, "the parameter endpoint")
	}
	// Each request has a signed Content-MD5. Many servers do not understand the library's signed chunks.
	b.how = minio.PutObjectOptions{StorageClass: u.storageClass, DisableContentSha256: true}
	switch u.sse {
	case sseS3:
		b.how.ServerSideEncryption = encrypt.NewSSE()
	case sseKMS:
		b.how.ServerSideEncryption, err = encrypt.NewSSEKMS(u.kmsKey, nil)
	}
	return b, err
}

func newTransport(u *location, o Options) (*http.Transport, error) {
	dial := o.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: o.Stall}).DialContext
	}
	t := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DisableCompression: true, WriteBufferSize: writtenAtOnce,
		MaxIdleConnsPerHost: 4 * uploadsAtOnce, IdleConnTimeout: o.Stall / 2,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return &watchedConn{conn, o.Stall}, nil
		},
	}
	if u.caPath == "" {
		return t, nil
	}
	text, err := files.ReadText(u.caPath)
	if err != nil {
		return nil, errors.Annotate(err, "the parameter ca-path")
	}
	roots, err := x509.SystemCertPool() // the token service has a public certificate
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(text) {
		return nil, errors.Errorf("the parameter ca-path: %s has no certificate", u.caPath)
	}
	t.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	return t, nil
}

// watchedConn fails when no byte has moved in either direction for some time. A limit for a whole request
// would end large uploads on slow links.
type watchedConn struct {
	net.Conn
	stall time.Duration
}

func (c *watchedConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.stall)) // fails only if Read fails too
	return c.Conn.Read(p)
}

func (c *watchedConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.stall)) // fails only if Write fails too
	return c.Conn.Write(p)
}

func (b *bucket) get(ctx context.Context, name string) (data []byte, err error) {
	var size int64
	err = b.retry(ctx, "read", name, func() (bool, error) { // from the start, because the object may be replaced
		body, info, _, err := b.client.GetObject(ctx, b.name, name, minio.GetObjectOptions{})
		if err != nil {
			return false, err
		}
		defer func() { _ = body.Close() }() // it was only read
		if size = info.Size; size < 0 {
			data, err = io.ReadAll(io.LimitReader(body, maxWhole+1))
			size = int64(len(data))
		} else if size <= maxWhole {
			data = make([]byte, size)
			_, err = io.ReadFull(body, data)
		}
		return false, err
	})
	if err == nil && size > maxWhole {
		return nil, tooLarge(size)
	}
	return data, err
}

func (b *bucket) open(ctx context.Context, name string, size int64) (File, error) {
	return readAhead(ctx, size, func(ctx context.Context, p []byte, at int64) error {
		return b.readAt(ctx, name, p, at)
	}), nil
}

// readAt fills p. After a broken answer it asks only for the missing bytes.
func (b *bucket) readAt(ctx context.Context, name string, p []byte, at int64) error {
	short := false
	err := b.retry(ctx, "read", name, func() (bool, error) {
		var o minio.GetObjectOptions
		if err := o.SetRange(at, at+int64(len(p))-1); err != nil {
			return false, err
		}
		body, info, header, err := b.client.GetObject(ctx, b.name, name, o)
		if short = answerOf(err).StatusCode == http.StatusRequestedRangeNotSatisfiable; short {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		defer func() { _ = body.Close() }() // it was only read
		if at > 0 && header.Get("Content-Range") == "" {
			return false, finalError("the server ignores the range of a request")
		}
		if short = info.Size >= 0 && info.Size < int64(len(p)); short {
			return false, nil
		}
		n, err := io.ReadFull(body, p)
		p, at = p[n:], at+int64(n)
		return n > 0, err
	})
	if short {
		return errors.New("it is shorter than its listing shows")
	}
	return err
}

// list continues behind the last name after a failed page.
func (b *bucket) list(ctx context.Context, prefix, after string, deep bool) (all []Object, err error) {
	last := ""
	if after != "" {
		last = prefix + after
	}
	err = b.retry(ctx, "list", prefix, func() (bool, error) {
		from := last
		options := minio.ListObjectsOptions{Prefix: prefix, Recursive: deep, StartAfter: from}
		for o := range b.client.ListObjectsIter(ctx, b.name, options) {
			if o.Err != nil {
				return last != from, o.Err
			}
			last = max(last, o.Key)
			// Some tools write an empty object for each directory.
			if name, ok := strings.CutPrefix(o.Key, prefix); ok && name != "" && (!deep || !strings.HasSuffix(name, "/")) {
				all = append(all, Object{Name: name, Size: o.Size, Modified: o.LastModified})
			}
		}
		return false, ctx.Err() // the library ends a listing without an error if ctx ends between two pages
	})
	if stderrors.Is(err, fs.ErrNotExist) && len(all) == 0 { // a server on a file system knows no such directory
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all, func(a, b Object) int { return strings.Compare(a.Name, b.Name) })
	return slices.CompactFunc(all, func(a, b Object) bool { return a.Name == b.Name }), nil
}

func (b *bucket) remove(ctx context.Context, name string) error {
	err := b.retry(ctx, "delete", name, func() (bool, error) {
		return false, b.client.RemoveObject(ctx, b.name, name, minio.RemoveObjectOptions{})
	})
	if stderrors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (b *bucket) prune(string) error { return nil }
