// Package refund has the command "oncelog refund". It selects events, asks a node what each one's refund would do, and only
// then makes the refunds. It keeps no state: the refunds' keys let a second run continue.
package refund
