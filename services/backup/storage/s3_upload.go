package storage

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	stderrors "errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/pingcap/errors"
	"golang.org/x/sync/errgroup"
)

// The length of an object is unknown until its last byte, and nothing may be written to a local file. The
// library would buffer 528 MiB for such an upload, and could not repeat a part for minutes. So this file
// divides objects into parts itself. An object needs one buffer while it is written, and all objects together
// need uploadsAtOnce more.
const (
	partSize      = 16 << 20
	maxParts      = 10_000 // S3's limit
	uploadsAtOnce = 8
	// smallObject is the size up to which an object gets no buffer of partSize.
	smallObject = 1 << 20
)

// abortTimeout limits the request that deletes the parts of a failed upload.
const abortTimeout = 5 * time.Second

// upload is an object that is being written.
type upload struct {
	*bucket
	key    string
	buffer []byte
	size   int64
	// id names the upload from its first part on. ctx ends when a part has failed.
	id    string
	ctx   context.Context
	group *errgroup.Group
	sent  []*minio.CompletePart
}

func (b *bucket) put(ctx context.Context, name string, exclusive bool, write func(io.Writer) error) error {
	parts, cancel := context.WithCancel(ctx)
	defer cancel()
	u := &upload{bucket: b, key: name}
	u.group, u.ctx = errgroup.WithContext(parts)
	err := write(u)
	switch {
	case err == nil && u.id == "":
		err = u.putWhole(ctx, exclusive)
	case err == nil:
		err = u.complete(ctx)
	}
	cancel()
	_ = u.group.Wait() // err is the cause
	b.release(u.buffer)
	if err == nil {
		return u.compareSize(ctx)
	}
	if u.id != "" {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_ = b.client.AbortMultipartUpload(ctx, b.name, name, u.id) // otherwise the bucket's lifecycle rule does it
	}
	return err
}

func (b *bucket) allocate() []byte {
	if part, ok := b.parts.Get().(*[partSize]byte); ok {
		return part[:0]
	}
	return make([]byte, 0, partSize)
}

func (b *bucket) release(buffer []byte) {
	if cap(buffer) == partSize {
		b.parts.Put((*[partSize]byte)(buffer[:partSize]))
	}
}

// Write implements io.Writer.
func (u *upload) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		if len(u.buffer) == partSize {
			if err := u.sendPart(); err != nil {
				return 0, err
			}
		}
		if cap(u.buffer) < partSize && u.size+int64(len(rest)) > smallObject {
			u.buffer = append(u.allocate(), u.buffer...)
		}
		n := min(len(rest), partSize-len(u.buffer))
		u.buffer, rest, u.size = append(u.buffer, rest[:n]...), rest[n:], u.size+int64(n)
	}
	return len(p), nil
}

// digest returns the Content-MD5, by which the server rejects bytes that have changed on their way.
func digest(data []byte) string {
	sum := md5.Sum(data)
	return base64.StdEncoding.EncodeToString(sum[:])
}

func (u *upload) putWhole(ctx context.Context, exclusive bool) error {
	how, sum := u.how, digest(u.buffer)
	if exclusive {
		how.SetMatchETagExcept("*")
	}
	err := u.retry(ctx, "write", u.key, func() (bool, error) {
		_, err := u.client.PutObject(ctx, u.name, u.key, bytes.NewReader(u.buffer), u.size, sum, "", how)
		return false, err
	})
	if exclusive && answerOf(err).StatusCode == http.StatusNotImplemented {
		return u.putWhole(ctx, false)
	}
	if err != nil {
		u.buffer = nil // the transport may still read it
	}
	return err
}

// sendPart uploads the buffer in the background.
func (u *upload) sendPart() (err error) {
	if len(u.sent) == maxParts {
		return errors.Errorf("an object has at most %d GiB", maxParts*partSize>>30)
	}
	if u.id == "" {
		err = u.retry(u.ctx, "write", u.key, func() (_ bool, err error) {
			u.id, err = u.client.NewMultipartUpload(u.ctx, u.name, u.key, u.how)
			return false, err
		})
		if err != nil {
			return err
		}
	}
	select {
	case u.uploads <- struct{}{}:
	case <-u.ctx.Done():
		return context.Cause(u.ctx)
	}
	data, part := u.buffer, &minio.CompletePart{PartNumber: len(u.sent) + 1}
	u.buffer, u.sent = nil, append(u.sent, part)
	u.group.Go(func() error {
		defer func() { <-u.uploads }()
		how := minio.PutObjectPartOptions{Md5Base64: digest(data), DisableContentSha256: true}
		err := u.retry(u.ctx, "write", u.key, func() (bool, error) {
			got, err := u.client.PutObjectPart(u.ctx, u.name, u.key, u.id, part.PartNumber, bytes.NewReader(data),
				int64(len(data)), how)
			part.ETag = got.ETag
			return false, err
		})
		if err == nil { // else the transport may still read it
			u.release(data)
		}
		return err
	})
	return context.Cause(u.ctx)
}

// complete uploads the last part, and joins all parts.
func (u *upload) complete(ctx context.Context) error {
	if err := u.sendPart(); err != nil {
		return err
	}
	if err := u.group.Wait(); err != nil {
		return err
	}
	parts := make([]minio.CompletePart, len(u.sent))
	for i, p := range u.sent {
		parts[i] = *p
	}
	err := u.retry(ctx, "write", u.key, func() (bool, error) {
		_, err := u.client.CompleteMultipartUpload(ctx, u.name, u.key, u.id, parts, minio.PutObjectOptions{})
		return false, err
	})
	if answerOf(err).Code == minio.NoSuchUpload && u.compareSize(ctx) == nil {
		return nil // an earlier attempt has succeeded, and its answer was lost
	}
	return err
}

// compareSize returns an error unless the server has an object of the size that was written.
func (u *upload) compareSize(ctx context.Context) error {
	var info minio.ObjectInfo
	err := u.retry(ctx, "read", u.key, func() (_ bool, err error) {
		info, err = u.client.StatObject(ctx, u.name, u.key, minio.StatObjectOptions{})
		return false, err
	})
	if stderrors.Is(err, fs.ErrNotExist) || err == nil && info.Size != u.size {
		return &RequestError{
			Request: "write s3://" + u.name + "/" + u.key,
			Reason:  fmt.Sprintf("the server has accepted %d bytes, and has stored %d", u.size, info.Size),
		}
	}
	return err
}
