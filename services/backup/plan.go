package backup

import (
	"bytes"
	"context"
	"slices"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/proto/backup"
	"github.com/shoal-kv/shoal/proto/registration"
)

// A restore loads each space of a backup into a space of the cluster. Both are the same, unless a keyspace
// has another ID in the cluster, or --keyspace names the target. Then stores keep the rows with other keys,
// and the checksums in the backup do not fit. So the restore first reads these files, and computes the
// checksums that the rows will have.

// job is the rows of one backup that belong to one space of the cluster.
type job struct {
	m  *Manifest
	to space
	// files have the boundaries and the sums that their rows have in the cluster.
	files []File
}

// selects reports whether the restore loads a space of the backup.
func (r *restoring) selects(from space) bool {
	if r.forStandby {
		return from.data != registration.RawData
	}
	m := r.chain[0]
	return r.Keyspace == "" || m.Data != registration.KeyspaceData || m.Keyspace != "" || from.keyspace == r.Keyspace
}

// target returns the space of the cluster into which a space of the backup is loaded.
func (r *restoring) target(from space) space {
	if r.Keyspace != "" {
		from.keyspace = r.Keyspace
	}
	from.id = r.ids[from.keyspace]
	return from
}

// targets returns the spaces of the cluster that get rows.
func (r *restoring) targets() (all []space) {
	with := *r.chain[0]
	with.Keyspaces = r.keyspaces
	for _, a := range with.areas() {
		if to := r.target(a.space); r.selects(a.space) && !slices.Contains(all, to) {
			all = append(all, to)
		}
	}
	return all
}

// plan divides the files of the backups into jobs.
func (r *restoring) plan(ctx context.Context) error {
	for _, m := range r.chain {
		jobs := make(map[space]*job)
		for _, f := range m.Files {
			if !r.selects(f.rows) || r.deleted.Has(f.rows.id) {
				continue
			}
			to := r.target(f.rows)
			if jobs[to] == nil {
				jobs[to] = &job{m: m, to: to}
				r.jobs = append(r.jobs, jobs[to])
			}
			jobs[to].files = append(jobs[to].files, f)
		}
	}
	var read *Manifest
	for _, j := range r.jobs {
		if sameKeys(j.files[0].rows, j.to) {
			continue
		}
		if read != j.m {
			read = j.m
			r.Step("reading " + read.place.String() + ", because the cluster stores its rows with other keys")
		}
		if err := j.move(ctx); err != nil {
			return err
		}
	}
	return nil
}

// sameKeys reports whether stores keep the rows of both spaces with the same keys.
func sameKeys(a, b space) bool { return (a.keyspace == "") == (b.keyspace == "") && a.id == b.id }

// move reads the files of a job, and gives them the boundaries and the sums that they have in the cluster.
func (j *job) move(ctx context.Context) error {
	area := keyspaceArea(j.to)
	var moved []File
	for _, f := range j.files {
		first, err := j.sumUp(ctx, &f)
		if err != nil {
			return err
		}
		switch n := len(moved); {
		case n == 0:
			f.Start = area.Start
		case first == nil:
			continue // a part without rows belongs to the one before
		default:
			f.Start, moved[n-1].End = first, first
		}
		f.End = area.End
		moved = append(moved, f)
	}
	j.files = moved
	return nil
}

// sumUp computes the sums of a file's rows, and returns the key that the first one has in the cluster.
func (j *job) sumUp(ctx context.Context, f *File) (first []byte, err error) {
	moved := backup.Summary{Time: f.Time}
	err = j.m.readFile(ctx, f, func(row Row) error {
		key := j.to.stored(row.Key)
		if first == nil {
			first = bytes.Clone(key)
		}
		moved.AddRow(byte(engine.Default), key, row.Value, row.expiry)
		return nil
	})
	f.Summary = moved
	return first, err
}

func byStart(a, b File) int { return bytes.Compare(a.Start, b.Start) }

// parts returns the contents that the cluster has after the restore, in the order of their keys.
func (r *restoring) parts() []File {
	if len(r.chain) > 1 {
		return partsOf(r.chain)
	}
	var all []File
	for _, j := range r.jobs {
		all = append(all, j.files...)
	}
	slices.SortFunc(all, byStart)
	return all
}
