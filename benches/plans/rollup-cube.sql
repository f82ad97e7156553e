select l_returnflag, l_linestatus, l_shipmode, count(*) as items, avg(l_quantity) as quantity
from lineitem group by cube (l_returnflag, l_linestatus, l_shipmode)
