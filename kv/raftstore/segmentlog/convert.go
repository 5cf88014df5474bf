package segmentlog

import (
	"cmp"
	"path"
	"slices"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/kv/raftstore/logstore"
)

const (
	// draft is added to the name of a new directory while its log is incomplete.
	draft = ".new"
	// incomplete is the file that marks an incomplete log in a directory that existed before.
	incomplete = "INCOMPLETE"
)

func isSegment(name string) bool {
	_, ok := segmentNumber(name)
	return ok
}

// Exists reports whether there is a log in opts.Dir. Other files, such as lost+found, are no log.
func Exists(opts Options) (bool, error) {
	names, err := opts.fs().List(opts.Dir)
	return slices.ContainsFunc(names, isSegment) && !slices.Contains(names, incomplete),
		errors.Annotate(err, "look for the raft log")
}

// Convert copies a log from an engine to segments in opts.Dir, which must have no log, and reads the copy
// again. After a crash, Exists reports a log only if it is whole.
//
// If Convert fails because the disk is full, nothing has changed. After any other error, the outcome may be
// undetermined.
func Convert(from *logstore.Store, opts Options) error {
	opts.FS = opts.fs()
	if there, err := Exists(opts); there || err != nil {
		return cmp.Or(err, errors.Errorf("%s has a raft log already", opts.Dir))
	}
	if err := opts.FS.Remove(opts.Dir + draft); err != nil { // from an attempt that failed
		return errors.Trace(err)
	}
	beside, err := opts.FS.List(path.Dir(opts.Dir))
	if err != nil {
		return err
	}
	if slices.Contains(beside, path.Base(opts.Dir)) {
		return convertWithin(from, opts)
	}
	return convertBeside(from, opts)
}

// convertBeside writes the log to another directory, and renames that one. This is the safer way, because
// release 0.3.0 takes any file in opts.Dir for a whole log.
func convertBeside(from *logstore.Store, opts Options) error {
	fs, into := opts.FS, opts
	into.Dir += draft
	err := fill(from, into)
	if err == nil {
		err = errors.Trace(fs.Rename(into.Dir, opts.Dir))
	}
	if err != nil {
		_ = fs.Remove(into.Dir) // what remains is useless, and its name shows this
		return err
	}
	return undetermined(fs.SyncDir(path.Dir(opts.Dir)), opts.Dir)
}

// convertWithin writes the log into a directory that exists. No rename can replace that one, because it may
// be a mount point or a symbolic link, or have other files.
func convertWithin(from *logstore.Store, opts Options) error {
	fs, mark := opts.FS, path.Join(opts.Dir, incomplete)
	f, err := fs.Open(mark)
	if err != nil {
		return errors.Trace(err)
	}
	if err = cmp.Or(f.Close(), fs.SyncDir(opts.Dir)); err == nil {
		err = removeLog(opts) // from an attempt that failed
	}
	if err == nil {
		err = fill(from, opts)
	}
	if err != nil {
		if removeLog(opts) == nil {
			_ = fs.Remove(mark) // it does no harm
		}
		return err
	}
	if err = fs.Remove(mark); err == nil {
		err = fs.SyncDir(opts.Dir)
	}
	return undetermined(err, opts.Dir)
}

// undetermined returns only the text of an error of the last step, because a caller would continue with the
// old log if the disk were full.
func undetermined(err error, dir string) error {
	if err == nil {
		return nil
	}
	return errors.Errorf("complete %s: %v", dir, err)
}

// removeLog removes the files of a log durably, and no others.
func removeLog(opts Options) error {
	names, err := opts.FS.List(opts.Dir)
	for _, name := range names {
		if isSegment(name) || name == noteName {
			err = cmp.Or(err, opts.FS.Remove(path.Join(opts.Dir, name)))
		}
	}
	return errors.Trace(cmp.Or(err, opts.FS.SyncDir(opts.Dir)))
}

// fill writes the copy, and then recovers it as a start does, which checks every batch.
func fill(from *logstore.Store, opts Options) error {
	opts.IOUring = false
	for _, step := range []func(to logstore.Log) error{
		from.CopyTo,
		func(to logstore.Log) error { return compare(from, to) },
	} {
		l, err := Open(opts)
		if err != nil {
			return err
		}
		if err := cmp.Or(step(l), l.Close()); err != nil {
			return err
		}
	}
	return nil
}

// compare returns an error unless the copy has the vote and the last index of each region.
func compare(from, to logstore.Log) error {
	regions, err := from.Regions()
	if err != nil {
		return err
	}
	for _, id := range regions {
		want, err := from.State(id)
		if err != nil {
			return err
		}
		got, err := to.State(id)
		if err != nil {
			return err
		}
		if got.String() != want.String() {
			return errors.Errorf("region %d has the raft state {%v}, and its copy has {%v}", id, want, got)
		}
	}
	return nil
}
