package eval

import "iter"

// paged is an array that grows by pages. A slice would be copied whenever it grows, and need more
// than twice its memory until the old copies are collected.
type paged[T any] struct{ pages []*[pageLen]T }

const pageLen = 512

func (c *paged[T]) at(i int) *T { return &c.pages[uint(i)/pageLen][uint(i)%pageLen] }

// page returns the page with the element i.
func (c *paged[T]) page(i int) []T { return c.pages[i/pageLen][:] }

// start sets the element i, which is at most one beyond the elements that were ever set.
func (c *paged[T]) start(i int, value T) {
	if i == len(c.pages)*pageLen {
		c.grow()
	}
	*c.at(i) = value
}

// startZeros is start with zeros, for the elements from first up to end. It clears each page when it reaches the page's
// first element, so the caller must start all elements in this way, and in order.
func (c *paged[T]) startZeros(first, end int) {
	for page := (first + pageLen - 1) / pageLen; page*pageLen < end; page++ {
		if page == len(c.pages) {
			c.grow()
		} else {
			clear(c.pages[page][:])
		}
	}
}

func (c *paged[T]) grow() {
	if len(c.pages) == 0 {
		c.pages = append(c.pages, new([pageLen]T))
		return
	}
	// Go gives a small object with pointers a header, so a page of 16 KiB would take 18. Two pages need no header.
	pair := new([2][pageLen]T)
	c.pages = append(c.pages, &pair[0], &pair[1])
}

// pagesOf yields the parts of a slice that belong to the pages of a [paged], each with its first index.
func pagesOf[T any](all []T) iter.Seq2[int, []T] {
	return func(yield func(int, []T) bool) {
		for first := 0; first < len(all); first += pageLen {
			if !yield(first, all[first:min(first+pageLen, len(all))]) {
				return
			}
		}
	}
}
