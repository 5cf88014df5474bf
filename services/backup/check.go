package backup

import (
	"context"
	"math"
	"slices"
	"sync"

	"github.com/pingcap/errors"
	"golang.org/x/sync/errgroup"

	"github.com/shoal-kv/shoal/services/backup/storage"
)

// OpenChain opens a full backup and the backups with the later changes. It checks that each continues the one
// before.
func OpenChain(ctx context.Context, places ...*storage.Place) (chain []*Manifest, err error) {
	var total Total
	for i, place := range places {
		m, err := Open(ctx, place)
		switch {
		case err != nil:
			return nil, err
		case i == 0 && m.Since > 0:
			return nil, errors.Errorf("the backup in %s has only the changes since an earlier one: name that one first", place)
		case i > 0 && m.Base != chain[i-1].ID:
			return nil, errors.Errorf("the backup in %s does not have the changes since the one in %s", place, places[i-1])
		}
		if total = m.sum(total); total != m.Total {
			return nil, errors.Errorf("%s is damaged: its total is not that of its files", place.Path(ManifestName))
		}
		chain = append(chain, m)
	}
	return chain, nil
}

// checkedAtOnce is the number of files that Check reads at a time.
const checkedAtOnce = 4

// Check reads the files and the settings of a backup, and compares them with the manifest. It needs no
// cluster. progress is called with the rows and bytes of each file, one call at a time.
func (m *Manifest) Check(ctx context.Context, progress func(rows, bytes uint64)) error {
	var one sync.Mutex
	group, reading := errgroup.WithContext(ctx)
	group.SetLimit(checkedAtOnce)
	for i := 0; i < len(m.Files) && reading.Err() == nil; i++ {
		group.Go(func() error {
			f := &m.Files[i]
			if err := m.readFile(reading, f, func(Row) error { return nil }); err != nil {
				return err
			}
			one.Lock()
			defer one.Unlock()
			progress(f.Lasting.Rows+f.Expiring.Rows, f.Lasting.Bytes+f.Expiring.Bytes)
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	if _, err := NewestSettings(ctx, m); err != nil {
		return err
	}
	return ctx.Err() // some files may not have been read
}

// CheckChanges reads the whole log of a backup, if it has one, and returns the latest moment. A gap is an
// error in the newest log, because that moment cannot be restored. The warnings are about gaps in other logs,
// and about bad chunks or records that no restore needs.
func (m *Manifest) CheckChanges(ctx context.Context, newest bool) (end uint64, warnings []string, err error) {
	if !m.HasLog() {
		return m.Moment(), nil, nil
	}
	c, err := OpenChanges(ctx, m)
	if err != nil {
		return 0, nil, err
	}
	all := c.chunks()
	if err := c.inspect(ctx, all); err != nil {
		return 0, nil, err
	}
	if err := c.Damage(); err != nil {
		return 0, nil, err
	}
	warnings = []string{c.Torn(), c.Doubted(c.End)}
	if g := c.Gap(math.MaxUint64, Selection{}); g != nil && newest {
		return 0, nil, errors.Errorf("%s. A restore of later moments would be incomplete: make a new full backup", DescribeGap(g))
	} else if g != nil {
		warnings = append(warnings, DescribeGap(g))
	}
	for _, k := range all {
		if k.bad != nil {
			warnings = append(warnings, k.bad.Error()+"; another run has its changes")
		}
	}
	return c.End, slices.DeleteFunc(warnings, func(text string) bool { return text == "" }), nil
}
