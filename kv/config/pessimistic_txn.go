package config

// PessimisticTxn configures the locks of pessimistic transactions. TiKV has these keys under this name.
type PessimisticTxn struct {
	// InMemory keeps pessimistic locks only in the memory of a region's leader, which saves a write for each
	// lock request. If the leader fails, its locks are lost: no update is lost, but two transactions may both
	// believe that they hold a lock, and the commit of one fails. Unlike in TiKV, the default is false.
	InMemory bool `toml:"in-memory"`
}
