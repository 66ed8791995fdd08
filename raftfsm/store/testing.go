package store

// Visits returns how many index entries and blocks the store's readers have visited. Tests measure work with it.
func (s *Store) Visits() int64 { return s.gen.blocks.Visits() }

// TrustingKeys turns off the comparison of each key's lookup with Pebble's, which only tests pay for.
func (o Options) TrustingKeys() Options {
	o.trustsKeys = true
	return o
}
