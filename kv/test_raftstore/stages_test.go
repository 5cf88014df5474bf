package test_raftstore

import (
	"testing"
)

func TestBasic2B(t *testing.T) { generic{clients: 1}.run(t) }

func TestConcurrent2B(t *testing.T) { generic{clients: 5}.run(t) }

func TestUnreliable2B(t *testing.T) { generic{clients: 5, unreliable: true}.run(t) }

func TestManyPartitionsOneClient2B(t *testing.T) { generic{clients: 1, partitions: true}.run(t) }

func TestManyPartitionsManyClients2B(t *testing.T) { generic{clients: 5, partitions: true}.run(t) }

func TestPersistOneClient2B(t *testing.T) { generic{clients: 1, crash: true}.run(t) }

func TestPersistConcurrent2B(t *testing.T) { generic{clients: 5, crash: true}.run(t) }

func TestPersistConcurrentUnreliable2B(t *testing.T) {
	generic{clients: 5, unreliable: true, crash: true}.run(t)
}

func TestPersistPartition2B(t *testing.T) {
	generic{clients: 5, crash: true, partitions: true}.run(t)
}

func TestPersistPartitionUnreliable2B(t *testing.T) {
	generic{clients: 5, unreliable: true, crash: true, partitions: true}.run(t)
}

func TestSnapshotRecover2C(t *testing.T) { generic{clients: 1, crash: true, maxRaftLog: 100}.run(t) }

func TestSnapshotRecoverManyClients2C(t *testing.T) {
	generic{clients: 20, crash: true, maxRaftLog: 100}.run(t)
}

func TestSnapshotUnreliable2C(t *testing.T) {
	generic{clients: 5, unreliable: true, maxRaftLog: 100}.run(t)
}

func TestSnapshotUnreliableRecover2C(t *testing.T) {
	generic{clients: 5, unreliable: true, crash: true, maxRaftLog: 100}.run(t)
}

func TestSnapshotUnreliableRecoverConcurrentPartition2C(t *testing.T) {
	generic{clients: 5, unreliable: true, crash: true, partitions: true, maxRaftLog: 100}.run(t)
}

func TestConfChangeRecover3B(t *testing.T) { generic{clients: 1, crash: true, confChange: true}.run(t) }

func TestConfChangeRecoverManyClients3B(t *testing.T) {
	generic{clients: 20, crash: true, confChange: true}.run(t)
}

func TestConfChangeUnreliable3B(t *testing.T) {
	generic{clients: 5, unreliable: true, confChange: true}.run(t)
}

func TestConfChangeUnreliableRecover3B(t *testing.T) {
	generic{clients: 5, unreliable: true, crash: true, confChange: true}.run(t)
}

func TestConfChangeSnapshotUnreliableRecover3B(t *testing.T) {
	generic{clients: 5, unreliable: true, crash: true, maxRaftLog: 100, confChange: true}.run(t)
}

func TestConfChangeSnapshotUnreliableRecoverConcurrentPartition3B(t *testing.T) {
	generic{clients: 5, unreliable: true, crash: true, partitions: true, maxRaftLog: 100, confChange: true}.run(t)
}

func TestSplitConfChangeSnapshotUnreliableRecover3B(t *testing.T) {
	generic{clients: 5, unreliable: true, crash: true, maxRaftLog: 100, confChange: true, split: true}.run(t)
}

func TestSplitConfChangeSnapshotUnreliableRecoverConcurrentPartition3B(t *testing.T) {
	generic{
		clients: 5, unreliable: true, crash: true, partitions: true, maxRaftLog: 100, confChange: true,
		split: true,
	}.run(t)
}

func TestSplitRecover3B(t *testing.T) { generic{clients: 1, crash: true, split: true}.run(t) }

func TestSplitRecoverManyClients3B(t *testing.T) {
	generic{clients: 20, crash: true, split: true}.run(t)
}

func TestSplitUnreliable3B(t *testing.T) { generic{clients: 5, unreliable: true, split: true}.run(t) }

func TestSplitUnreliableRecover3B(t *testing.T) {
	generic{clients: 5, unreliable: true, crash: true, split: true}.run(t)
}
