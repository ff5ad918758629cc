/* Sets of stores, as bit masks. The including file defines STORES, from 2 to 7. */

#define NONE 255
#define ALL ((1 << STORES) - 1)

#define only(s)            (1 << (s))
#define has(set, s)        (((set) >> (s)) & 1)
#define without(set, s)    ((set) & ~only(s))
#define subset(set, of)    (((set) & ~(of)) == 0)
#define majority(set, of)  (2 * size((set) & (of)) > size(of))
#define size(set)          sizes[set]

hidden byte sizes[128];
hidden byte counted;

inline countSizes() {
	for (counted : 1 .. ALL) {
		sizes[counted] = sizes[counted >> 1] + (counted & 1)
	}
}

/* those(P) is the set of the stores s for which P(s) holds. */
#define member(P, s) ((P(s)) << s)
#define those2(P) (member(P, 0) | member(P, 1))
#define those3(P) (those2(P) | member(P, 2))
#define those4(P) (those3(P) | member(P, 3))
#define those5(P) (those4(P) | member(P, 4))
#define those6(P) (those5(P) | member(P, 5))
#define those7(P) (those6(P) | member(P, 6))
#define thoseOf(n, P) those##n(P)
#define thoseIn(n, P) thoseOf(n, P)
#define those(P) thoseIn(STORES, P)

#define max(a, b) ((a) > (b) -> (a) : (b))
#define min(a, b) ((a) < (b) -> (a) : (b))
