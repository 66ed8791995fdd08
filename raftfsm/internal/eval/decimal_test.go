package eval

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func decimalOf(t *testing.T, text string) decimal {
	t.Helper()
	d, ok := parseDecimal([]byte(text))
	require.True(t, ok, text)
	return d
}

func TestNumericTexts(t *testing.T) {
	t.Parallel()
	nines := strings.Repeat("9", 40)
	for text, want := range map[string]string{
		"5e2": "500", "500.0": "500", "-0": "0", "-0.0e-99999999999": "0", "12.50": "12.5", "-1.5E-3": "-0.0015",
		nines + "." + nines: nines + "." + nines, "1" + strings.Repeat("0", 50) + "e-50": "1",
	} {
		assert.True(t, IsNumeric(text), text)
		assert.Equal(t, want, decimalOf(t, text).String())
	}
	for _, text := range []string{"", "-", "+1", "01", "1.", ".5", "1e", "1e+", " 1", "1 ", "1,5", "NaN", "1e40", "1e-41", "9" + nines} {
		_, ok := parseDecimal([]byte(text))
		assert.False(t, ok || IsNumeric(text), text)
	}
}

func TestSumsOutgrow128Bits(t *testing.T) {
	t.Parallel()
	for _, sign := range []string{"", "-"} {
		var sum decimal
		for range 1000 {
			sum = sum.plus(decimalOf(t, sign+"9999999999999999999.999999999999999999"))
		}
		require.Equal(t, sign+"9999999999999999999999.999999999999999", sum.String())
	}
}

func TestMeansRoundHalfToEven(t *testing.T) {
	t.Parallel()
	for sum, want := range map[string]string{
		"1e-18": "0", "3e-18": "0.000000000000000002", "5e-18": "0.000000000000000002", "5.1e-18": "0.000000000000000003",
		"-1e-18": "0", "-3e-18": "-0.000000000000000002", "-5e-18": "-0.000000000000000002", "5": "2.5",
	} {
		assert.Equal(t, want, decimalOf(t, sum).mean(2), sum)
	}
}
