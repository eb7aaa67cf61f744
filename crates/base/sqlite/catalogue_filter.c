/*
** Hides Syncline's own objects from the statements of clients. build.rs inserts this file into its copy of sqlite3.c,
** and adds the calls. See client/catalogue_filter.rs.
*/

/* `CatalogueFilter` in client/catalogue_filter.rs. */
struct SynclineFilter {
  int (*xIsHidden)(const char *zName);
  u8 isActive;
};

/* The filter, if a client's statement is being compiled. SQLite itself must see the whole schema to load or alter it. */
static struct SynclineFilter *synclineFilter(Parse *pParse){
  struct SynclineFilter *p = sqlite3_get_clientdata(pParse->db, "syncline_catalogue");
  return p && p->isActive && !pParse->nested && !pParse->db->init.busy ? p : 0;
}

static int synclineIsFiltered(Parse *pParse, Table *pTab){
  if( pTab==0 || !IsOrdinaryTable(pTab) || pTab->zName==0 || pTab->nCol<3 ) return 0;
  if( pTab->tabFlags & TF_Ephemeral ) return 0;
  return (pTab->tnum==SCHEMA_ROOT || sqlite3_strnicmp(pTab->zName, "sqlite_stat", 11)==0) && synclineFilter(pParse);
}

/* The first of two adjacent columns that name objects: `name` and `tbl_name`, or `tbl` and `idx` in the statistics. */
static int synclineNameColumn(Table *pTab){
  return pTab->tnum==SCHEMA_ROOT ? 1 : 0;
}

static void synclineIsHiddenFunc(sqlite3_context *pCtx, int nArg, sqlite3_value **apArg){
  struct SynclineFilter *p = sqlite3_get_clientdata(sqlite3_context_db_handle(pCtx), "syncline_catalogue");
  int isHidden = 0;
  int i;
  for(i=0; i<nArg; i++){
    const char *zName = (const char*)sqlite3_value_text(apArg[i]);
    if( zName && p->xIsHidden(zName) ) isHidden = 1;
  }
  sqlite3_result_int(pCtx, isHidden);
}

/* Cursors and automatic indexes provide only the columns that are marked as used. */
static void synclineUseNames(Parse *pParse, SrcList *pTabList){
  int i;
  for(i=0; i<pTabList->nSrc; i++){
    if( synclineIsFiltered(pParse, pTabList->a[i].pSTab) ){
      pTabList->a[i].colUsed |= (Bitmask)3 << synclineNameColumn(pTabList->a[i].pSTab);
    }
  }
}

/* In a loop over a filtered table, generates a jump to addrNext for each hidden row. */
static void synclineSkipHidden(Parse *pParse, SrcItem *pItem, int addrNext){
  static const FuncDef isHidden = {
    .nArg = 2, .funcFlags = SQLITE_UTF8, .xSFunc = synclineIsHiddenFunc, .zName = "syncline_is_hidden"
  };
  Vdbe *v = pParse->pVdbe;
  int iReg = pParse->nMem + 1;
  if( !synclineIsFiltered(pParse, pItem->pSTab) ) return;
  pParse->nMem += 3;
  sqlite3VdbeAddOp3(v, OP_Column, pItem->iCursor, synclineNameColumn(pItem->pSTab), iReg);
  sqlite3VdbeAddOp3(v, OP_Column, pItem->iCursor, synclineNameColumn(pItem->pSTab) + 1, iReg + 1);
  sqlite3VdbeAddFunctionCall(pParse, 0, iReg, iReg + 2, 2, &isHidden, 0);
  sqlite3VdbeAddOp2(v, OP_If, iReg + 2, addrNext);
}

