//go:build !linux

package storage

import "os"

func writeBack(*os.File, int64, int64) {}
