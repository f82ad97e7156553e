select l_orderkey, l_extendedprice from lineitem
order by l_extendedprice desc, l_orderkey limit 100 offset 500000
