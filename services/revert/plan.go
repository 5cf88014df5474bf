package revert

import (
	"bufio"
	"context"
	"encoding/gob"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/spill"
)

// An administrator sees all differences before the first write, and a damaged backup must be noticed by then.
// To compare again for the writes would double the time, and the differences may not fit into memory. So a
// temporary file keeps them.

// sampleSize is the length of Plan.Sample.
const sampleSize = 10

// Plan has the result of a comparison. The caller must close it.
type Plan struct {
	Compared
	// Overwrites, Returns and Deletes count the keys that have another state, are missing, and are too many.
	Overwrites, Returns, Deletes int
	// Sample has the first differences, without their values.
	Sample []Difference

	file    *spill.File
	batches int
}

// Keys returns the number of differences.
func (p *Plan) Keys() int { return p.Overwrites + p.Returns + p.Deletes }

// Plan compares the source with the cluster's snapshot at a timestamp, and keeps the differences.
func (r *Revert) Plan(ctx context.Context, at uint64) (_ *Plan, err error) {
	p := new(Plan)
	if p.file, err = spill.Create(); err != nil {
		return nil, err
	}
	buffered := bufio.NewWriter(p.file)
	encoder := gob.NewEncoder(buffered)
	p.Compared, err = r.Compare(ctx, at, func(batch []Difference) error {
		p.count(batch)
		return encoder.Encode(batch)
	})
	if err == nil {
		err = buffered.Flush()
	}
	if err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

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
	decoder := gob.NewDecoder(p.file.Reader())
	for range p.batches {
		var batch []Difference
		if err := decoder.Decode(&batch); err != nil {
			return errors.Annotate(err, "the differences cannot be read from their temporary file")
		}
		if err := visit(batch); err != nil {
			return err
		}
	}
	return nil
}

// Close deletes the differences.
func (p *Plan) Close() { p.file.Close() }
