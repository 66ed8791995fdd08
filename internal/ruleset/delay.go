package ruleset

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

// CheckDelay returns an [oncelog.ErrRefused] if a rule would remove events of a consumer before they are due.
func CheckDelay(rules []oncelog.RetentionRule, consumer string, s *oncelog.ConsumerSettings) error {
	rule, found := Undercutting(rules, s)
	if !found {
		return nil
	}
	return fmt.Errorf("%w: the rule for %s would remove events before the consumer %s gets them; its max-age must be longer than that consumer's delay",
		oncelog.ErrRefused, cmp.Or(rule.Topic, "all topics"), consumer)
}

// Undercutting returns a rule that applies to one of a consumer's topics, and whose max-age isn't longer than the delay.
func Undercutting(rules []oncelog.RetentionRule, s *oncelog.ConsumerSettings) (rule oncelog.RetentionRule, found bool) {
	if s.Delay <= 0 {
		return rule, false
	}
	for _, r := range applying(rules, s.Topics) {
		if r.MaxAge > 0 && r.MaxAge <= s.Delay {
			return r, true
		}
	}
	return rule, false
}

// ShortestNewAge returns the shortest max-age that applies to any of the topics, or 0 if there is none, or if the same rules
// applied before.
func ShortestNewAge(before, after []oncelog.RetentionRule, topics oncelog.TopicPatterns) (age time.Duration) {
	rules := applying(after, topics)
	if slices.Equal(rules, applying(before, topics)) {
		return 0
	}
	for _, r := range rules {
		if r.MaxAge > 0 && (age == 0 || r.MaxAge < age) {
			age = r.MaxAge
		}
	}
	return age
}

// applying returns the rules that apply to any of a consumer's topics.
func applying(rules []oncelog.RetentionRule, topics oncelog.TopicPatterns) (all []oncelog.RetentionRule) {
	if len(topics) == 0 {
		topics = oncelog.TopicPatterns{"*"}
	}
	find := Finder(rules)
	for _, topic := range topics {
		// A prefix has the topics that narrower rules name, and all others. No topic contains a zero byte.
		prefix, isPrefix := strings.CutSuffix(topic, "*")
		if isPrefix {
			topic = prefix + "\x00"
		}
		general := find(topic)
		for _, r := range rules {
			if r == general || isPrefix && strings.HasPrefix(r.Topic, prefix) {
				all = append(all, r)
			}
		}
	}
	return all
}
