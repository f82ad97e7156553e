select * from lineitem join orders on l_orderkey = o_orderkey
order by l_extendedprice desc, l_orderkey, l_linenumber limit 100
