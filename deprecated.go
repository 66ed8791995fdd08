package oncelog

// Grant is the former name of [HoldReceipt].
//
// Deprecated: Use [HoldReceipt].
type Grant = HoldReceipt
