/*-------------------------------------------------------------------------
 *
 * ddl/check.h
 *	  What attach() refuses, and which capture it picks.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DDL_CHECK_H
#define MLC_DDL_CHECK_H

#include "postgres.h"

#include "ddl/attach.h"

/*
 * Raises ERROR for whatever cannot be right, connects to each server once,
 * and returns the capture, with a NOTICE that says which and why.
 */
extern MlcCapture mlc_check_attach(const MlcAttach *attach, Relation relation);

/*
 * ERROR 42809 unless every change of the relation and its partitions is in
 * WAL, and nothing else inherits from it; 0A000 if it has row security.
 */
extern void mlc_check_table(Relation relation);

extern const char *mlc_check_capture_name(MlcCapture capture);

/* Do all partitions identify rows by the key's columns? */
extern bool mlc_check_identity_covers(MlcRule *rule, Relation relation);

#endif							/* MLC_DDL_CHECK_H */
