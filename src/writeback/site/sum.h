/*-------------------------------------------------------------------------
 *
 * writeback/site/sum.h
 *	  The arithmetic of sums, on text.
 *
 * An amount is an exact decimal number, or "@" and an interval.  So amounts can be
 * added up at a site that does not have their column yet.  NULL counts as zero.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_SITE_SUM_H
#define MLC_SITE_SUM_H

#include "postgres.h"

/*
 * While this is set, what cannot be computed is mlc_bytes_unknown instead of an error.
 * That takes a subtransaction each time.  An unknown operand gives an unknown result.
 */
extern bool mlc_sum_careful;

/* The amount that a value of this type stands for. */
extern const char *mlc_sum_amount(Oid type, const char *value);

/* False for NaN and the infinities, which no difference leads to or from. */
extern bool mlc_sum_is_finite(const char *amount);

/* The result is NULL only if both are. */
extern const char *mlc_sum_add(const char *a, const char *b);
extern const char *mlc_sum_subtract(const char *a, const char *b);

/* Can the amount be added to a value of this type? */
extern bool mlc_sum_fits(Oid type, const char *amount);

/* Gives all equal amounts of an exact type one spelling, without zeros at the end of the fraction. */
extern const char *mlc_sum_trim(Oid type, const char *amount);

/* Are these two amounts equal, whatever their trailing zeros? */
extern bool mlc_sum_equal(const char *a, const char *b);

#endif							/* MLC_SITE_SUM_H */
