/*-------------------------------------------------------------------------
 *
 * audit/report_text.c
 *	  The text of report.html.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "audit/report.h"

const char	mlc_report_text[] = {
#embed "report.html" suffix(,)
	'\0'
};
