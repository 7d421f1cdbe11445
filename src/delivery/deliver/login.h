/*-------------------------------------------------------------------------
 *
 * delivery/deliver/login.h
 *	  Takes up a new user name or password without ending a connection.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MLC_DELIVER_LOGIN_H
#define MLC_DELIVER_LOGIN_H

#include "postgres.h"

#include "delivery/deliver/destination.h"

/*
 * If the server, as the catalogs have it now, differs only in its login, the destination
 * takes that over.  False: it differs in more, or a target is not connected.
 */
extern bool mlc_login_renew(MlcDestination *destination, const MlcServer *now);

#endif							/* MLC_DELIVER_LOGIN_H */
