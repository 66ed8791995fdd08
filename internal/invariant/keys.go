package invariant

// These switches work in any build. A test program must set them before it opens a store.
var (
	// CompareKeys makes each store compare its verdict on every dedup key with Pebble's own, and panic
	// if they differ.
	CompareKeys = Race
	// TinyKeys makes each store's tables, its eras and its memory for young keys so small that a few thousand events
	// have the effects of a billion.
	TinyKeys = false
)
