/*-------------------------------------------------------------------------
 *
 * queries/report/claims.c
 *	  What a client's key says of the session, and whether that is true and enough.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/list.h"
#include "miscadmin.h"
#include "queries/recording/depend/keyed_settings.h"
#include "queries/recording/depend/scope_check.h"
#include "queries/report/claims.h"
#include "queries/report/state.h"
#include "utils/acl.h"

static const char *const required[] = {MLC_STATE_ID, MLC_SCOPE_ROLE, MLC_SCOPE_LOGIN, "search_path", "timezone"};

static bool
has(const MlcKeyClaims *claims, const char *name)
{
	return mlc_scope_find(claims->reported, name) || mlc_scope_find(claims->declared, name);
}

bool
mlc_claims_read(MlcKeyClaims *claims, List *texts)
{
	foreach_ptr(char, text, texts)
	{
		size_t		len = strcspn(text, ":=");
		char	   *name = pnstrdup(text, len);

		CHECK_FOR_INTERRUPTS();
		if (len == 0 || text[len] == '\0' || has(claims, name))
			return false;
		if (text[len] == ':')
			claims->reported = lappend(claims->reported, mlc_scope_item(name, text + len + 1));
		else if (mlc_state_item_of(name) != NULL)
			claims->declared = lappend(claims->declared, mlc_scope_item(name, text + len + 1));
		else
			return false;
		if (text[len] == ':' && strchr(name, '.'))
			claims->custom = lappend(claims->custom, llast(claims->reported));
	}
	for (int i = 0; i < (int) lengthof(required); i++)
		if (!has(claims, required[i]))
			return false;
	return true;
}

List *
mlc_claims_broken(const MlcKeyClaims *claims)
{
	List	   *items = mlc_state_items();
	List	   *broken = NIL;

	foreach_ptr(MlcScopeItem, claim, claims->reported)
	{
		const MlcScopeItem *item = mlc_scope_find(items, claim->name);

		if (strcmp(item ? item->value : "", claim->value) != 0)
			broken = lappend(broken, claim->name);
	}
	foreach_ptr(MlcScopeItem, item, mlc_scope_find(claims->reported, MLC_SCOPE_ANY_SETTING) ? items : NIL)
	{
		if (!has(claims, item->name))
			broken = lappend(broken, pstrdup(item->name));
	}
	return broken;
}

static bool
is_read(List *read, const char *item)
{
	foreach_ptr(char, name, read)
	{
		if (strcmp(name, MLC_SCOPE_ANY_SETTING) == 0 || strcmp(mlc_state_item_of(name), item) == 0)
			return true;
	}
	return false;
}

const MlcReason *
mlc_claims_why(const MlcKeyClaims *claims, List *broken, List *read, bool reads_table)
{
	foreach_ptr(char, name, broken)
	{
		if (!reads_table && !is_read(read, name))
			continue;
		if (strcmp(name, MLC_STATE_ID) == 0)
			return mlc_reason(MLC_WHY_KEY_OTHER_SESSION);
		return mlc_reason(MLC_WHY_KEY_OTHER_SETTING, name);
	}
	return reads_table ? mlc_scope_mismatch(claims->declared) : NULL;
}

const char *
mlc_claims_needs(const MlcKeyClaims *claims, List *read)
{
	StringInfoData needs;

	if (mlc_scope_find(claims->reported, MLC_SCOPE_ANY_SETTING))
		return NULL;
	initStringInfo(&needs);
	foreach_ptr(char, name, read)
	{
		if (!has(claims, name) && !has(claims, mlc_state_item_of(name)))
			appendStringInfo(&needs, " %s", mlc_state_item_of(name));
	}

	/* Nobody knows when a library reads its settings. */
	foreach_ptr(struct config_generic, setting, mlc_keyed_settings()->scoped)
	{
		const char *item = strchr(setting->name, '.') ? mlc_state_item_of(setting->name) : NULL;

		if (item && !has(claims, item))
			appendStringInfo(&needs, " +%s", item);
	}
	return needs.len > 0 ? needs.data + 1 : NULL;
}

bool
mlc_claims_may_register(const MlcKeyClaims *claims)
{
	const MlcScopeItem *declared = mlc_scope_find(claims->declared, MLC_SCOPE_ROLE);
	Oid			role = declared ? get_role_oid(declared->value, true) : atooid(mlc_scope_find(claims->reported, MLC_SCOPE_ROLE)->value);

	return role == GetOuterUserId() || is_member_of_role(GetSessionUserId(), role);
}
