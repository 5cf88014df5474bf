package registration

// Data is the kind of data that a cluster holds. Raw keys and those of transactions of API version 1 cannot
// be mixed: both would be in the same column families, and the boundaries of regions are keys of one kind.
type Data string

const (
	// RawData are plain keys and values.
	RawData Data = "raw"
	// TxnData are the versions, locks and commit records of transactions.
	TxnData Data = "transactional"
	// KeyspaceData are the raw keys and the transactions of API version 2 (package keyspace), and transactions
	// of version 1.
	KeyspaceData Data = "keyspaces"
)

// Serves reports whether a cluster that holds data of kind d serves requests for data of another kind.
// Requests of API version 2 are for KeyspaceData.
func (d Data) Serves(kind Data) bool { return d == kind || d == KeyspaceData && kind == TxnData }

// HasTransactions reports whether data of this kind can contain transactions. Then all boundaries of regions
// are in memcomparable form.
func (d Data) HasTransactions() bool { return d == TxnData || d == KeyspaceData }

// WayToChange returns advice for an administrator: how to make a cluster with this kind of data serve another
// kind.
func (d Data) WayToChange() string {
	if d == TxnData {
		return "add keyspaces, which hold both kinds, with `shoal ctl data keyspaces`"
	}
	return "delete all keys and run `shoal ctl data forget`"
}
