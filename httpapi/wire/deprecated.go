package wire

import "github.com/oncelog/oncelog"

// AppendHoldResults is [AppendHoldResultsWithFields] without the fields.
//
// Deprecated: Use [AppendHoldResultsWithFields].
func AppendHoldResults(dst []byte, results []HoldResult) []byte {
	return AppendHoldResultsWithFields(dst, results, func(*oncelog.HoldReceipt) []string { return nil })
}
