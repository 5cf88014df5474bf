package backup

import (
	"cmp"
	"context"
	stderrors "errors"
	"slices"
	"strings"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/services/backup/storage"
)

// A service replaces a damaged generation. With a wrong key all generations look damaged, and it would
// replace them by backups that the administrator cannot read, or that everybody can. So the service compares
// its command line with the place before it writes or deletes anything.

// misuseError means that the command line does not fit the place.
type misuseError struct{ error }

// checkPlace returns a misuseError if the place has backups that a service with these keys and this keyspace
// must not continue. It reports whether a complete generation has confirmed the command line.
func checkPlace(ctx context.Context, place *storage.Place, cluster uint64, keyspace string) (bool, error) {
	listing, err := place.List(ctx)
	if err != nil {
		return false, err
	}
	if _, found := find(listing, ManifestName); found || slices.ContainsFunc(listing, isRun) {
		return false, misuseError{errors.Errorf("%s is a single backup: --every needs a place for many", place)}
	}
	catalog, err := OpenCatalog(ctx, place, cluster)
	if err == nil && len(catalog.Generations) == 0 && !place.Encrypts() {
		// Another cluster may have another key. But a cluster that was restored from encrypted backups must not
		// put the same rows beside them in plaintext.
		catalog, err = OpenCatalog(ctx, place, 0)
	}
	if err != nil {
		return false, err
	}
	for _, g := range slices.Backward(catalog.Generations) {
		if listing, err = g.place.List(ctx); err != nil {
			return false, err
		}
		if err := checkKeys(ctx, g.place, listing); err != nil {
			return false, err
		}
		switch m, err := read(ctx, g.place, listing); {
		case storage.Interrupted(err):
			return false, err
		case m == nil: // it is unfinished or damaged, or the service begins to encrypt
		case g.Cluster == cluster && m.Keyspace != keyspace:
			return false, misuseError{errors.Errorf("the backups in %s were made with another --keyspace: choose another place", place)}
		default:
			return g.Cluster == cluster, nil
		}
	}
	return false, nil
}

// checkKeys returns a misuseError if a generation is encrypted with a key that the place lacks. A damaged
// header looks like another key, so one object that can be decrypted is enough.
func checkKeys(ctx context.Context, generation *storage.Place, listing []storage.Object) (misuse error) {
	for _, o := range listing {
		if !o.Encrypted || !strings.HasSuffix(o.Name, ".json") {
			continue
		}
		err := readObject(ctx, generation, o, func([]byte) error { return nil })
		if err == nil || storage.Interrupted(err) {
			return err
		}
		if misuse == nil && stderrors.As(err, new(*storage.KeyError)) {
			misuse = misuseError{errors.Errorf("%v. Give the service a key file that also has the key of these backups, "+
				"or choose another place", err)}
		}
	}
	return misuse
}

// lookAtPlace makes a new generation due if the newest good one has lost an object. Otherwise nobody would
// notice an emptied bucket until the next backup. last is the timestamp of the last listed generation.
func (s *service) lookAtPlace(ctx context.Context, last uint64) error {
	g := s.relied
	if g == nil || s.unusable[g.Timestamp] || time.Since(s.looked) < cmp.Or(s.LookEvery, time.Minute) {
		return nil
	}
	s.looked = time.Now()
	_, err := Open(ctx, g.place)
	if err == nil || storage.Interrupted(err) {
		return err
	}
	s.unusable[g.Timestamp], s.outdated = true, last
	s.logs.lose(g.Timestamp)
	s.note("place", errors.Annotatef(err, "generation %s can no longer be restored", g.Name()))
	return nil
}
