// Package snapfile (internal) moves region snapshots: the leader holds and sends one, a follower receives and
// installs it.
//
// A snapshot goes through these steps:
//
//	Hold        the sender keeps a snapshot of its engine; nothing is written
//	OpenToSend  a Stream produces the file block by block while package transport sends it, once for each
//	            receiver: as tables if the engines of both sides are of one kind (engine.Packer), otherwise as
//	            pairs
//	Receive     every block and every pair is verified on arrival, before it is used. Pairs then go into the
//	            engine's staging (engine.Stager), or, if the engine has none, the bytes go to the file
//	            snap_rev_{region}_{term}_{index}.snap.tmp. Tables go into the staging piece by piece, and end
//	            there once all their blocks are verified
//	Commit      the footer has arrived with the right counts, and tables contain only keys of the region's
//	            range: staged data is durable, a file is renamed to …snap
//	Install     staged data takes effect; a file is read and verified once more, into engine.Ingest
//	Delete      after a failed transfer, when another snapshot replaces this one, or when this one is installed
//	            and the log is reset to its end. Sweep deletes unused ones
//	New         at a store's start: installed snapshots are in the engine, and others are sent again, so all
//	            files are deleted
//
// Files are never synced here, and most are deleted before they reach the disk. No file outlives its process:
// a snapshot is durable when the engine has ingested it. Staged data does not outlive the process either: the
// engine deletes it when it is opened.
//
// # File format
//
// A file is the eight bytes "SHOALSN2", then blocks. Numbers are big-endian; a uvarint is that of
// encoding/binary.
//
//	block   kind (1 byte) · length of the payload (4) · CRC-32C (4) of the block's offset in the file (8),
//	        kind, length and payload · payload
//	region  kind 0x01, once, first: a metapb.Region
//	data    kind 0x10 + number of the column family: pairs, each uvarint key length · uvarint value length ·
//	        key · value. Column families follow each other in the order of engine.DataCFs; keys ascend strictly
//	        within one and are in the region. A block is closed when it has reached 64 KiB; none is larger than
//	        64 MiB.
//	packed  kind 0x20 + number of the column family: the same, with the payload compressed by snappy
//	table   kind 0x30 + 4 times the lane + number of the column family: a part of a table that the sender's
//	        engine has made (engine.Packer), but not its last part. Used only if sender and receiver have
//	        agreed on the tables' form (Stream.SendTables). A column family is sent either as data or as
//	        tables. Tables of one lane follow each other; blocks of different lanes are interleaved
//	last    kind 0x40 + 4 times the lane + number of the column family: the last part of a table. In blocks of
//	        tables the payload comes first in the CRC-32C, because the sum is computed while the payload is
//	        made, before its length is known
//	footer  kind 0x02, once, last, of constant length: region id (8) · term (8) · index (8); then for each
//	        column family: its number (1) · offset of its first block (8) · pairs (8) · bytes of keys and
//	        values (8)
//
// A block's checksum covers its offset, so moved, lost or repeated blocks are detected. The footer has the
// counts, so a missing end is detected too. All damage is reported as a *CorruptError.
//
// The package relies on engine to take and ingest snapshots, and on vfs for the directory.
package snapfile
