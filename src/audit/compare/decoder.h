/*-------------------------------------------------------------------------
 *
 * audit/compare/decoder.h
 *	  Has a program of the application turn its cached values into JSON.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_AUDIT_DECODER_H
#define MLC_AUDIT_DECODER_H

#include "postgres.h"

#include "audit/copy.h"

/* A running program.  This process has inherited the two pipes. */
typedef struct MlcDecoder
{
	int			input;			/* file descriptors, as the program sees it */
	int			output;
	const char *table;
	const char *template;
} MlcDecoder;

/*
 * Sets "decoded" for each value that is a string but no JSON.  A key that the program leaves out
 * gets the type "none".  Allocates in the current context.  Raises 08006 if the program has ended.
 */
extern void mlc_decoder_run(const MlcDecoder *decoder, MlcCopy *copies, int n);

#endif							/* MLC_AUDIT_DECODER_H */
