// Package storage (internal) keeps the objects of backups in a directory or in an S3-compatible object store,
// and encrypts them if there is a key.
//
// It offers only what all object stores do well: write a whole object, read a range, list and delete. There
// is no append, no rename and no lock.
//
//	url.go          how a user names a place
//	place.go        the operations
//	keys.go         encryption
//	dir.go          directories
//	s3.go           object stores: the client, reads and listings
//	s3_upload.go    their writes
//	s3_retry.go     which failures are repeated, and what an error may contain
//	credentials.go  where credentials come from
//	ahead.go        reading a large object over a slow link
package storage

import (
	"context"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// objects is a directory or a bucket. Names are separated by slashes. The error for a missing object is
// fs.ErrNotExist.
type objects interface {
	// put writes an object completely or not at all. With exclusive, it returns fs.ErrExist if there is one,
	// unless the server ignores the condition.
	put(ctx context.Context, name string, exclusive bool, write func(io.Writer) error) error
	// get reads a whole object of at most maxWhole bytes.
	get(ctx context.Context, name string) ([]byte, error)
	// open returns a reader of an object that never changes.
	open(ctx context.Context, name string, size int64) (File, error)
	// list returns all objects below a prefix, which is empty or ends with a slash. Unless deep is set, it
	// returns one entry for each subdirectory. The names lack the prefix. It may omit the objects whose names
	// are not above after.
	list(ctx context.Context, prefix, after string, deep bool) ([]Object, error)
	// remove deletes an object. A missing one is no error.
	remove(ctx context.Context, name string) error
	// prune deletes what interrupted writes have left below a prefix, and empty directories.
	prune(prefix string) error
}

// maxWhole limits an object that is read into memory.
const maxWhole = 256 << 20

// Object is an entry of a listing.
type Object struct {
	// Name lacks the suffix of encrypted objects. The name of a directory ends with a slash.
	Name      string
	Encrypted bool
	// Size is the number of stored bytes.
	Size int64
	// Modified is the time of the write, by the server's clock.
	Modified time.Time
}

// File is the content of an object. It is for one goroutine.
type File interface {
	io.ReaderAt
	io.Closer
	Size() int64
}

// Options configure a place.
type Options struct {
	// Keys encrypt all objects. With nil, they are plaintext.
	Keys *Keys
	// Warn receives the reason while requests fail and are repeated. It may be nil.
	Warn func(text string)
	// Patience is how long a request is repeated, and Stall how long it may transfer no byte. The defaults are
	// five minutes and one minute.
	Patience, Stall time.Duration
	// Dial opens all connections, also those for credentials. It may be nil.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Place is a directory, or a prefix in a bucket. It is safe for concurrent use.
type Place struct {
	objects objects
	prefix  string // empty, or ends with a slash
	// shown is the place for messages. It has no parameters, so it has no secret.
	shown  string
	remote bool
	keys   *Keys
}

// Open returns the place that a user names by a path, by local:///PATH or by s3://BUCKET/PREFIX?PARAMETERS.
// It sends no request, and creates nothing.
func Open(name string, o Options) (*Place, error) {
	u, err := parseURL(name)
	if err != nil {
		return nil, err
	}
	if u.bucket == "" {
		return &Place{objects: directory(u.dir), shown: u.dir, keys: o.Keys}, nil
	}
	b, err := openBucket(&u, o)
	if err != nil {
		return nil, err
	}
	return &Place{objects: b, prefix: u.prefix, shown: u.String(), remote: true, keys: o.Keys}, nil
}

// Destination returns the name by which the scheduler knows a place: the absolute path of a directory, or the
// URL with no other parameter than its endpoint, which cannot contain a secret. Without the endpoint, the
// backups to one server would hide that those to another have stopped. It needs no credentials.
func Destination(name string) (string, error) {
	switch u, err := parseURL(name); {
	case err != nil:
		return "", err
	case u.bucket == "":
		return filepath.Abs(u.dir)
	case u.endpoint != nil:
		return u.String() + "?endpoint=" + u.endpoint.Scheme + "://" + u.endpoint.Host, nil
	default:
		return u.String(), nil
	}
}

// String returns the path, or the URL without its parameters.
func (p *Place) String() string { return p.shown }

// Remote reports whether the place is in an object store.
func (p *Place) Remote() bool { return p.remote }

// Encrypts reports whether the place has keys.
func (p *Place) Encrypts() bool { return p.keys != nil }

// Sub returns a subdirectory.
func (p *Place) Sub(name string) *Place {
	sub := *p
	sub.prefix, sub.shown = p.prefix+name+"/", p.join(name)
	return &sub
}

func (p *Place) join(name string) string {
	if p.remote {
		return p.shown + "/" + name
	}
	return filepath.Join(p.shown, name)
}

// Path returns the full name of an object, for messages.
func (p *Place) Path(name string) string { return p.join(storedName(name, p.Encrypts())) }

func (p *Place) key(name string) string { return p.prefix + storedName(name, p.Encrypts()) }

// Write writes an object completely or not at all, and returns the number of stored bytes. An error of write
// is returned unchanged.
func (p *Place) Write(ctx context.Context, name string, write func(io.Writer) error) (int64, error) {
	return p.write(ctx, name, false, write)
}

func (p *Place) write(ctx context.Context, name string, exclusive bool, write func(io.Writer) error) (int64, error) {
	var stored counter
	err := p.objects.put(ctx, p.key(name), exclusive, func(w io.Writer) error {
		return p.keys.encrypt(io.MultiWriter(w, &stored), write)
	})
	return int64(stored), err
}

type counter int64

func (c *counter) Write(p []byte) (int, error) {
	*c += counter(len(p))
	return len(p), nil
}

// Put writes or replaces a small object.
func (p *Place) Put(ctx context.Context, name string, data []byte) error {
	_, err := p.write(ctx, name, false, writerOf(data))
	return err
}

// Create writes a small object, and returns fs.ErrExist if there is one already. That may be the caller's
// own, whose answer was lost. Some servers ignore the condition, so nothing but saved work may depend on it.
func (p *Place) Create(ctx context.Context, name string, data []byte) error {
	_, err := p.write(ctx, name, true, writerOf(data))
	return err
}

func writerOf(data []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}
}

// Get reads a small object. The error is fs.ErrNotExist if there is none.
func (p *Place) Get(ctx context.Context, name string) ([]byte, error) {
	stored, err := p.objects.get(ctx, p.key(name))
	if err != nil {
		return nil, err
	}
	return p.keys.decrypt(p.Path(name), stored)
}

// Open returns the content of an object that never changes, and has this number of stored bytes. ctx ends its
// reads.
func (p *Place) Open(ctx context.Context, name string, stored int64) (File, error) {
	f, err := p.objects.open(ctx, p.key(name), stored)
	if err != nil {
		return nil, err
	}
	return p.keys.decryptFile(p.Path(name), f)
}

// List returns the objects and the subdirectories of the place, in the order of their names. The result is
// complete, or there is an error. A directory that does not exist is empty.
func (p *Place) List(ctx context.Context) ([]Object, error) { return p.list(ctx, "", false) }

// Walk is like List, but returns the objects in the subdirectories in place of those.
func (p *Place) Walk(ctx context.Context) ([]Object, error) { return p.list(ctx, "", true) }

// WalkAfter is like Walk, but may omit the objects up to a name, which saves requests.
func (p *Place) WalkAfter(ctx context.Context, name string) ([]Object, error) {
	return p.list(ctx, name, true)
}

func (p *Place) list(ctx context.Context, after string, deep bool) ([]Object, error) {
	all, err := p.objects.list(ctx, p.prefix, after, deep)
	if err != nil {
		return nil, err
	}
	for i := range all {
		all[i].Name, all[i].Encrypted = strings.CutSuffix(all[i].Name, encryptedSuffix)
	}
	slices.SortStableFunc(all, func(a, b Object) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// Delete deletes a listed object, whether it is encrypted or not. A missing one is no error.
func (p *Place) Delete(ctx context.Context, o Object) error {
	return p.objects.remove(ctx, p.prefix+storedName(o.Name, o.Encrypted))
}

// KeepsVersions reports whether the place is in a bucket with versioning, where Delete frees no space. It
// reports false if the server does not answer that, or the credentials may not ask.
func (p *Place) KeepsVersions(ctx context.Context) bool {
	b, remote := p.objects.(*bucket)
	if !remote {
		return false
	}
	versioning, err := b.client.GetBucketVersioning(ctx, b.name)
	return err == nil && (versioning.Enabled() || versioning.Suspended())
}

// Prune deletes the files that killed writers have left in a directory, and all empty directories including
// the place itself. In an object store a lifecycle rule must abort the uploads of killed writers.
func (p *Place) Prune() error { return p.objects.prune(p.prefix) }
