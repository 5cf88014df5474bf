package revert

import (
	"bufio"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/gob"
	"io"
	"os"

	"github.com/pingcap/errors"
)

// An administrator sees all differences before the first write, and a damaged backup must be noticed by then.
// To compare again for the writes would double the time, and the differences may not fit into memory. So a
// temporary file keeps them. It has no name, and only this process knows its key, so neither a crash nor the
// disk reveals a value.

// sampleSize is the length of Plan.Sample.
const sampleSize = 10

// Plan has the result of a comparison. The caller must close it.
type Plan struct {
	Compared
	// Overwrites, Returns and Deletes count the keys that have another state, are missing, and are too many.
	Overwrites, Returns, Deletes int
	// Sample has the first differences, without their values.
	Sample []Difference

	file    *os.File
	block   cipher.Block
	batches int
}

// Keys returns the number of differences.
func (p *Plan) Keys() int { return p.Overwrites + p.Returns + p.Deletes }

// Plan compares the source with the cluster's snapshot at a timestamp, and keeps the differences.
func (r *Revert) Plan(ctx context.Context, at uint64) (_ *Plan, err error) {
	p := new(Plan)
	if err := p.create(); err != nil {
		return nil, inTempDir(err)
	}
	buffered := bufio.NewWriter(cipher.StreamWriter{S: p.stream(), W: p.file})
	encoder := gob.NewEncoder(buffered)
	p.Compared, err = r.Compare(ctx, at, func(batch []Difference) error {
		p.count(batch)
		return inTempDir(encoder.Encode(batch))
	})
	if err == nil {
		err = inTempDir(buffered.Flush())
	}
	if err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

func inTempDir(err error) error {
	return errors.Annotatef(err, "the differences cannot be kept in %s (TMPDIR names another directory)", os.TempDir())
}

func (p *Plan) create() (err error) {
	var key [32]byte
	_, _ = rand.Read(key[:]) // it never fails
	if p.block, err = aes.NewCipher(key[:]); err != nil {
		return err
	}
	if p.file, err = os.CreateTemp("", "shoal-revert-"); err == nil {
		_ = os.Remove(p.file.Name()) // on Windows, only Close can remove it
	}
	return err
}

// stream returns the key stream from its start. The key encrypts only this file, so it needs no random IV.
func (p *Plan) stream() cipher.Stream { return cipher.NewCTR(p.block, make([]byte, aes.BlockSize)) }

func (p *Plan) count(batch []Difference) {
	p.batches++
	for _, d := range batch {
		switch {
		case !d.Wanted:
			p.Deletes++
		case d.Present:
			p.Overwrites++
		default:
			p.Returns++
		}
		d.Value = nil
		if len(p.Sample) < sampleSize {
			p.Sample = append(p.Sample, d)
		}
	}
}

// Each calls visit with the batches of differences, in the order of their keys.
func (p *Plan) Each(visit func([]Difference) error) error {
	if _, err := p.file.Seek(0, io.SeekStart); err != nil {
		return inTempDir(err)
	}
	decoder := gob.NewDecoder(cipher.StreamReader{S: p.stream(), R: p.file})
	for range p.batches {
		var batch []Difference
		if err := decoder.Decode(&batch); err != nil {
			return inTempDir(err)
		}
		if err := visit(batch); err != nil {
			return err
		}
	}
	return nil
}

// Close deletes the differences.
func (p *Plan) Close() {
	_, _ = p.file.Close(), os.Remove(p.file.Name()) // nothing reads the file any more
}
