package schema

import (
	"regexp"
	"regexp/syntax"
	"strings"
	"unicode/utf8"
)

// pattern is a regular expression whose matching is counted.
//
// Package regexp can't be interrupted, and in the worst case its work is the program's
// size times the text's length. Charging that in advance would reject ordinary events, which need a
// tiny part of it. So pattern runs the same program itself, as in Russ Cox's "Regular Expression
// Matching: the Virtual Machine Approach".
type pattern struct {
	text    string
	program *syntax.Prog
	meter   *meter

	// reached has the last round that reached each instruction. There is one round per
	// character.
	reached []uint64
	round   uint64
	// pending has the instructions to run in this round, and next those for the next round.
	pending, next []uint32
}

// String implements [jsonschema.Regexp].
func (p *pattern) String() string { return p.text }

// MatchString implements [jsonschema.Regexp].
func (p *pattern) MatchString(s string) bool {
	anchored := p.program.StartCond()&syntax.EmptyBeginText != 0
	p.pending = p.pending[:0]
	p.next = p.next[:0]
	for before := endOfText; ; {
		c, size := utf8.DecodeRuneInString(s)
		if size == 0 {
			c = endOfText
		}
		if before == endOfText || !anchored {
			p.pending = append(p.pending, uint32(p.program.Start))
		}
		if p.advance(before, c) {
			return true
		}
		if c == endOfText || anchored && len(p.next) == 0 {
			return false
		}
		before, s = c, s[size:]
		p.pending, p.next = p.next, p.pending
	}
}

// endOfText stands for the character before the first one, and after the last one.
const endOfText rune = -1

// advance runs the pending instructions at the character c. It reports whether the pattern has
// matched.
func (p *pattern) advance(before, c rune) bool {
	p.round++
	for len(p.pending) > 0 {
		p.meter.spend(1)
		last := len(p.pending) - 1
		at := p.pending[last]
		p.pending = p.pending[:last]
		if p.reached[at] == p.round {
			continue
		}
		p.reached[at] = p.round
		switch inst := &p.program.Inst[at]; inst.Op {
		case syntax.InstMatch:
			return true
		case syntax.InstAlt, syntax.InstAltMatch:
			p.pending = append(p.pending, inst.Out, inst.Arg)
		case syntax.InstCapture, syntax.InstNop:
			p.pending = append(p.pending, inst.Out)
		case syntax.InstEmptyWidth:
			if inst.MatchEmptyWidth(before, c) {
				p.pending = append(p.pending, inst.Out)
			}
		case syntax.InstRune, syntax.InstRune1, syntax.InstRuneAny, syntax.InstRuneAnyNotNL:
			if inst.MatchRune(c) {
				p.next = append(p.next, inst.Out)
			}
		case syntax.InstFail:
		}
	}
	return false
}

// programSize estimates the instructions of an expression without compiling it, which could take
// hundreds of megabytes.
func programSize(re *syntax.Regexp) int {
	size := 1
	if re.Op == syntax.OpLiteral {
		size = len(re.Rune)
	}
	for _, sub := range re.Sub {
		size += programSize(sub)
	}
	if re.Op == syntax.OpRepeat {
		size *= max(re.Min, re.Max, 1)
	}
	return size
}

// wideRange matches the end of a range that goes beyond ASCII.
var wideRange = regexp.MustCompile(`-(\\x\{|[^\x00-\x7f])`)

// parseCost estimates the work of parsing an expression, in instructions. A Unicode class has hundreds
// of ranges, and ignoring case takes a step for each character of a range.
func parseCost(text string) int {
	cost := 100 * unicodeClasses(text)
	if flagGroup.MatchString(text) {
		cost += 2000 * len(wideRange.FindAllStringIndex(text, -1))
	}
	return cost
}

func unicodeClasses(text string) int { return strings.Count(text, `\p`) + strings.Count(text, `\P`) }

// flagGroup matches the flags in an expression, as in (?i) or (?i:a).
var flagGroup = regexp.MustCompile(`\(\?[imsU-]+[:)]`)

// checkRegex checks the format "regex", whose expressions come from payloads.
func (m *meter) checkRegex(v any) error {
	s, ok := v.(string)
	if !ok {
		return nil
	}
	m.spend(32*len(s) + 5000*unicodeClasses(s))
	// Ignoring case takes milliseconds for each wide range, and any other flag is just as valid.
	s = flagGroup.ReplaceAllStringFunc(s, func(flags string) string { return strings.ReplaceAll(flags, "i", "s") })
	_, err := syntax.Parse(s, syntax.Perl)
	return err
}
