//go:build !linux

package segmentlog

import "github.com/pingcap/errors"

func openRing() (durableWriter, error) { return nil, errors.New("only Linux has it") }
