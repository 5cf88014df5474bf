// Package badgerdb (internal) is the engine on the badger fork that the design names
// (github.com/Connor1996/badger). It is an alternative, and tests that package engine does not depend on
// pebble. pebbledb is the better engine, and the default (docs/internals/decisions.md).
//
// A column family is a letter in front of every key (key.go). This also avoids keys that begin with "!",
// which badger hides from its iterators. A snapshot is a read transaction (snapshot.go), which protects the
// versions at its timestamp from compaction.
//
// One goroutine performs all writes (writer.go). It collects the waiting batches, looks up the keys that each
// range delete covers, and commits the whole group as one transaction. The commit is synced before it is
// visible. So a batch is atomic, including its range deletes; an ingest is one batch, held in memory
// (ingest.go); every batch costs a sync, requested or not, and Sync has nothing to do. Only an ingest's Also
// is a separate commit, after the data.
//
// Badger has these faults, and the engine handles them as follows:
//
//   - It reports a commit as successful although its log could not be written or synced. In particular, when
//     commits run at the same time and the log is rotated, a sync can reach a closed file, and the commit is
//     lost. The engine runs only one commit at a time, which prevents this race. Each commit carries a stamp
//     that the engine reads back before it acknowledges the commit: a missing stamp poisons the engine.
//   - It reads a damaged log up to the damage, and opens as if the log ended there. The engine therefore
//     notes the last acknowledged stamp in a file beside the log (stamp.go), and Open rejects a database
//     whose last stamp is older. A power cut may lose the newest notes, and the notes cannot reveal damage
//     inside tables. In both cases, only a replica on another store has the data.
//   - On a full disk it hangs without an error. A commit that takes longer than Options.StallLimit poisons
//     the engine, so that the store stops instead. The files then stay as they are until the process ends.
//   - Some of its failures end the process (an assertion, a table that cannot be built), and a read of a
//     damaged table may report an existing key as absent.
//   - Its point read misses the version that a snapshot needs, or finds an older one, if a table has so many
//     newer versions that they fill a block. The engine looks keys up with an iterator, which is correct.
//   - It writes its messages to standard error, not to the store's logger.
//
// The limits are MaxKeySize for a key, a little less than a memtable for a pair, and MaxBatchBytes for a
// batch. A LimitError names the exceeded one. Badger has no checkpoints, so Checkpoint copies every pair.
//
// Only programs built with the tag badger and the module file badger.work have this engine: badger.work
// replaces two dependencies of the library, because one needs a C compiler, and the other has a data race. A
// module with such replacements could not be installed with go install. The Makefile does this for the
// released binary and for the tests.
package badgerdb
