package space

import (
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"

	"github.com/pingcap/errors"
	"golang.org/x/sys/unix"
)

// placeholderName is the placeholder's file in the data directory. TiKV uses the same name.
const placeholderName = "space_placeholder_file"

// Dir is a data directory. It implements Disk for the disk that holds it.
type Dir string

func (d Dir) placeholder() string { return filepath.Join(string(d), placeholderName) }

// Size implements Disk.
func (d Dir) Size() (capacity, free uint64, err error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(string(d), &fs); err != nil {
		return 0, 0, errors.Annotatef(err, "ask for the space of %s", string(d))
	}
	return fs.Blocks * uint64(fs.Bsize), fs.Bavail * uint64(fs.Bsize), nil
}

// ID returns a number that is the same for the directories of one file system of one machine; 0 if it is
// unknown. Containers have their own host names, but share the boot ID and the devices of their kernel.
func (d Dir) ID() uint64 {
	var s unix.Stat_t
	if unix.Stat(string(d), &s) != nil {
		return 0
	}
	machine, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		name, _ := os.Hostname() // without it, the device alone decides
		machine = []byte(name)
	}
	id := fnv.New64a()
	fmt.Fprint(id, string(machine), s.Dev)
	return id.Sum64()
}

// Held implements Disk.
func (d Dir) Held() uint64 {
	var s unix.Stat_t
	if unix.Stat(d.placeholder(), &s) != nil {
		return 0
	}
	const block = 512 // the unit of Blocks on every file system
	return min(uint64(s.Size), uint64(s.Blocks)*block)
}

// Hold implements Disk.
func (d Dir) Hold(bytes uint64) (err error) {
	if bytes == 0 {
		return os.Remove(d.placeholder())
	}
	f, err := os.OpenFile(d.placeholder(), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if err = allocate(f, int64(bytes)); err == nil {
		err = f.Truncate(int64(bytes))
	}
	if closed := f.Close(); err == nil {
		err = closed
	}
	if err != nil {
		_ = os.Remove(d.placeholder()) // an incomplete placeholder is useless
	}
	return err
}
