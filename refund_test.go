package oncelog_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/oncelog/oncelog"
)

func TestOnlyAWholeWordMakesATopicForRefunds(t *testing.T) {
	t.Parallel()
	for _, topic := range []string{"refund", "refunds", "sms-Refunds", "usage.refund.eu", "USAGE_REFUND", "RefundIssued", "smsRefund", "refund2"} {
		assert.True(t, oncelog.IsRefundTopic(topic), topic)
	}
	for _, topic := range []string{"usage.nonrefundable", "usage.non-refundable", "NONREFUNDABLE", "NonRefundable", "prefund", "unrefunded"} {
		assert.False(t, oncelog.IsRefundTopic(topic), topic)
	}
}
