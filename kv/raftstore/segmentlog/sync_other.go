//go:build !linux

package segmentlog

import (
	"os"

	"github.com/pingcap/errors"
)

func syncData(f *os.File) error { return f.Sync() }

func openRing() (durableWriter, error) { return nil, errors.New("only Linux has it") }
